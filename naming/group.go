package naming

import (
	"context"
	"errors"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/protocol"
)

// JoinOptions describe a new member of a group.
type JoinOptions struct {
	Member string // its id; empty means the URI
	Zone   string
	Weight int // of the calls it gets, relative to the others; 0 means 1
	// Primary makes the group one in which a single member works and the others stand by: the one
	// that has been alive for longest.  When it dies or leaves, the next one gets the calls.  It is
	// for servers that have state; one member that asks for it is enough.
	Primary bool
	// Contract is what each method promises ([ContractOf]).  The error is [ErrDisagreement] if the
	// group has one of the methods with another promise.  Nil compares nothing.
	Contract map[string]expose.Contract
	// NewContract makes Contract that of the group, whatever the group promised before.  It is for
	// the servers of a new version, while they replace the old ones.
	NewContract bool
	// Lease keeps the member, which leaves when the lease ends.  With nil it stays until it leaves,
	// or until the name server has found it dead for long.
	Lease *Lease
}

// Join makes an object a member of a group, which begins to exist with its first member.  Joining
// again with the same id replaces what was said of the member, and clears a verdict of the prober.
// If a single object has that name, the name becomes a group with that object as a member.
func (c *Client) Join(ctx context.Context, group string, uri python.URI, opts JoinOptions) (member string, err error) {
	if member, err = c.join(ctx, group, uri, opts); err == nil {
		c.memberships.add(memberKey{group, member}, membership{opts.Lease, uri.String(), func(ctx context.Context) error {
			_, err := c.join(ctx, group, uri, opts)
			return err
		}})
	}
	return member, err
}

func (c *Client) join(ctx context.Context, group string, uri python.URI, opts JoinOptions) (member string, err error) {
	style := ""
	if opts.Primary {
		style = protocol.StylePrimary
	}
	args := []any{group, uri.String(), opts.Member, opts.Zone, max(opts.Weight, 1), style}
	if opts.Contract != nil {
		member, err = c.joinWithContract(ctx, opts, args)
		if !errors.Is(err, python.TypeError) && !errors.Is(err, ErrOldNodes) {
			return member, err
		}
		// A node of an earlier version does not know contracts.
	}
	err = c.write(ctx, "join", &member, append(args, leaseArgs(opts.Lease)...)...)
	return member, err
}

// Leave takes a member, called by its id or URI, out of a group and reports whether it was one.
func (c *Client) Leave(ctx context.Context, group, member string) (bool, error) {
	c.memberships.forget(func(key memberKey, m membership) bool {
		return key.group == group && (key.id == member || m.uri == member)
	})
	var left bool
	err := c.write(ctx, "leave", &left, group, member)
	return left, err
}

// LeaveDead takes all members out of a group that do not answer the name server's probes, and
// returns how many.  The group ends if none is left.  The error is [ErrUnknownName] if there is no
// such group.
func (c *Client) LeaveDead(ctx context.Context, group string) (int, error) {
	for total := 0; ; {
		var n int
		// A name server may take longer for this than changes wait for the leader (leaderTimeout).
		err := c.session.Change(ctx, func(ctx context.Context) error { return c.call(ctx, c.names, "leave_dead", &n, group) })
		if total > 0 && errors.Is(err, ErrUnknownName) {
			return total, nil // the last one has left
		}
		if total += n; err != nil || n == 0 {
			return total, err
		}
	}
}

// GroupHealth tells how many members of a group answer the name server's probes.
type GroupHealth struct {
	Members int  `json:"members" pyro:"members"`
	Alive   int  `json:"alive" pyro:"alive"`
	Primary bool `json:"primary" pyro:"primary"` // one member works, the others stand by
}

// MemberHealth is a member of a group as the name server knows it.
type MemberHealth struct {
	ID      string `pyro:"id"`
	URI     string `pyro:"uri"`
	Zone    string `pyro:"zone"`
	Weight  int    `pyro:"weight"`
	Alive   bool   `pyro:"alive"`
	Reason  string `pyro:"reason"`  // why it is taken for dead
	Standby bool   `pyro:"standby"` // another member works
}

// Members returns all members of a group, those as well that nobody can call.  [Client.Group] is
// for callers.
func (c *Client) Members(ctx context.Context, group string) ([]MemberHealth, error) {
	var answer groupReply
	err := c.read(ctx, "members", &answer, group)
	if errors.Is(err, python.AttributeError) { // a stock name server
		e, err := c.Lookup(ctx, group)
		return []MemberHealth{{ID: e.URI.String(), URI: e.URI.String(), Alive: true}}, err
	}
	return answer.Members, err
}

// Groups returns the object groups whose name begins with a prefix.  A stock name server has none,
// and the map is nil.
func (c *Client) Groups(ctx context.Context, prefix string) (map[string]GroupHealth, error) {
	var groups map[string]GroupHealth
	err := c.read(ctx, "groups", &groups, prefix)
	if errors.Is(err, python.AttributeError) {
		return nil, nil
	}
	return groups, err
}
