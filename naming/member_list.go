package naming

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/protocol"
)

// keepListFor is the minimum time for which an unused member list stays cached.
const keepListFor = 10 * time.Minute

// groupReply is what the methods members and members_after return: a whole list, or a delta.
type groupReply struct {
	Name    string         `pyro:"name"`
	Version uint64         `pyro:"version"`
	Members []MemberHealth `pyro:"members"`
	// Replicated says that the members are the nodes.
	Replicated bool `pyro:"replicated"`

	Token   string          `pyro:"token"` // empty if no delta can follow this reply
	Changed []changedMember `pyro:"changed"`
	Left    []string        `pyro:"left"`    // ids of the members that left
	Primary *string         `pyro:"primary"` // id of the only member that is no standby
}

func (r *groupReply) isDelta() bool { return r.Token != "" && len(r.Members) == 0 }

// changedMember is a [MemberHealth] that omits fields with default values.
type changedMember struct {
	ID      *string `pyro:"id"`
	URI     string  `pyro:"uri"`
	Zone    string  `pyro:"zone"`
	Weight  int     `pyro:"weight"`
	Alive   *bool   `pyro:"alive"`
	Reason  string  `pyro:"reason"`
	Standby bool    `pyro:"standby"`
}

func (c *changedMember) withDefaults() MemberHealth {
	m := MemberHealth{ID: c.URI, URI: c.URI, Zone: c.Zone, Weight: max(c.Weight, 1), Alive: true, Reason: c.Reason, Standby: c.Standby}
	if c.ID != nil {
		m.ID = *c.ID
	}
	if c.Alive != nil {
		m.Alive = *c.Alive
	}
	return m
}

// listedMember is a member with its parsed URI.  It is immutable.
type listedMember struct {
	MemberHealth
	uri    python.URI
	uriErr error
}

func newListedMember(m MemberHealth) *listedMember {
	uri, err := python.ParseURI(m.URI)
	return &listedMember{m, uri, err}
}

// memberList is a group as a node has described it.  Its members are never changed in place.
type memberList struct {
	version    uint64
	replicated bool
	token      string
	members    []*listedMember // sorted by id, if there is a token
	received   time.Time
}

// after returns the list that results from the reply to a request with l's token.
func (l memberList) after(r *groupReply) memberList {
	next := memberList{version: r.Version, replicated: r.Replicated, token: r.Token, received: time.Now()}
	if r.isDelta() {
		next.members = merge(l.members, r)
	}
	for _, m := range r.Members {
		next.members = append(next.members, newListedMember(m))
	}
	return next
}

// merge applies a delta to a copy of the members.
func merge(members []*listedMember, delta *groupReply) []*listedMember {
	members = slices.Clone(members)
	byID := func(m *listedMember, id string) int { return strings.Compare(m.ID, id) }
	for _, id := range delta.Left {
		if i, found := slices.BinarySearchFunc(members, id, byID); found {
			members = slices.Delete(members, i, i+1)
		}
	}
	for _, changed := range delta.Changed {
		m := newListedMember(changed.withDefaults())
		if i, found := slices.BinarySearchFunc(members, m.ID, byID); found {
			members[i] = m
		} else {
			members = slices.Insert(members, i, m)
		}
	}
	if delta.Primary == nil {
		return members
	}
	for i, m := range members {
		isStandby := m.ID != *delta.Primary
		if m.Standby != isStandby {
			members[i] = new(*m)
			members[i].Standby = isStandby
		}
	}
	return members
}

// memberLists has the last list of each group that a client has asked for.  The zero value is ready.
type memberLists struct {
	mu     sync.Mutex
	byName map[string]memberList
	swept  time.Time
}

// fetch returns the members of a group.  ask has to call members or members_after.
//
// A delta is applied to the very list whose token was sent, so fetches may overlap and end in any order.
func (ls *memberLists) fetch(ctx context.Context, name string, ask func(context.Context, *groupReply) error) (memberList, error) {
	ls.mu.Lock()
	known := ls.byName[name]
	ls.mu.Unlock()
	var reply groupReply
	if err := ask(core.WithAnnotation(ctx, protocol.ListAnnotation, []byte(known.token)), &reply); err != nil {
		return memberList{}, err
	}
	list := known.after(&reply)
	if list.token != "" {
		ls.keep(name, list)
	}
	return list, nil
}

func (ls *memberLists) keep(name string, list memberList) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if ls.byName == nil {
		ls.byName = map[string]memberList{}
	}
	ls.byName[name] = list
	if time.Since(ls.swept) > keepListFor {
		ls.swept = time.Now()
		maps.DeleteFunc(ls.byName, func(_ string, l memberList) bool { return time.Since(l.received) > keepListFor })
	}
}

// readMembers calls the method members.
func (c *Client) readMembers(ctx context.Context, name string) (memberList, error) {
	return c.lists.fetch(ctx, name, func(ctx context.Context, reply *groupReply) error {
		return c.read(ctx, "members", reply, name)
	})
}
