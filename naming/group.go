package naming

import (
	"context"
	"errors"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/builds"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/protocol"
)

// JoinOptions describe a new member of a group.
type JoinOptions struct {
	Member string // id of the member; empty means the URI
	Zone   string
	Weight int // share of the calls, relative to the other members; 0 means 1
	// Primary makes the group active/standby, for servers with state.  The member that has been alive
	// longest gets all calls, and the next takes over when it dies or leaves.  It is enough that one
	// member sets it.  In a planned handover the new active member waits for the old one's calls to
	// end, but only if both use [Serve] and set Primary.  A method must therefore not wait for a call to
	// its own group: in a handover, that call and all others would be held back until the drain timeout.
	Primary bool
	// Contract declares the retry semantics of each method, see [ContractOf].  Join returns
	// [ErrDisagreement] if the group declares one of them differently.  Nil skips the check.
	Contract map[string]expose.Contract
	// NewContract replaces the group's contract with Contract.  It is for a rolling upgrade of the
	// members.
	NewContract bool
	// Lease, if not nil, removes the member when it ends.  Otherwise the member stays until it
	// leaves, or has been dead long enough for the name server to remove it.
	Lease *Lease

	checks *readiness // of [Serve]; nil if the member is always ready
}

// Join adds an object to a group and returns the member's id.  The first member creates the group.
// Joining again with the same id replaces the member's details and marks it alive.  If a single
// object is registered under the name, it becomes the group's first member.
func (c *Client) Join(ctx context.Context, group string, uri python.URI, opts JoinOptions) (member string, err error) {
	if member, err = c.join(ctx, group, uri, opts); err == nil {
		joinAgain := func(ctx context.Context) error {
			_, err := c.join(ctx, group, uri, opts)
			return err
		}
		c.memberships.add(memberKey{group, member}, membership{opts.Lease, uri.String(), joinAgain})
		if opts.checks != nil {
			opts.checks.joins.Store(group, joinAgain)
		}
	}
	return member, err
}

func (c *Client) join(ctx context.Context, group string, uri python.URI, opts JoinOptions) (member string, err error) {
	if problem := opts.checks.currentProblem(); problem != "" {
		ctx = core.WithAnnotation(ctx, protocol.UnreadyAnnotation, []byte(problem))
		defer opts.checks.isListedUnready.Store(true)
	}
	style := ""
	if opts.Primary {
		style = protocol.StylePrimary
	}
	args := []any{group, uri.String(), opts.Member, opts.Zone, max(opts.Weight, 1), style}
	if opts.Contract != nil {
		return c.joinWithContract(ctx, opts, args)
	}
	err = c.write(ctx, "join", &member, append(args, leaseArgs(opts.Lease)...)...)
	return member, err
}

// Leave removes a member, given by id or URI, from a group and reports whether it was a member.
func (c *Client) Leave(ctx context.Context, group, member string) (bool, error) {
	c.memberships.forget(func(key memberKey, m membership) bool {
		return key.group == group && (key.id == member || m.uri == member)
	})
	var left bool
	err := c.write(ctx, "leave", &left, group, member)
	return left, err
}

// SetDrained takes a member, given by id or URI, out of service or puts it back, and reports whether
// there is such a member.  Draining fails if no other member is ready to take the calls.
func (c *Client) SetDrained(ctx context.Context, group, member string, drained bool) (known bool, err error) {
	err = c.write(ctx, "set_drained", &known, group, member, drained)
	return known, oldNodesIfNoMethod(err)
}

// LeaveDead removes the members of a group that fail the name server's health checks, and returns
// their number.  A group without members ceases to exist.  The error is [ErrUnknownName] if there
// is no such group.  While others live, the last member that asks for active/standby stays.
func (c *Client) LeaveDead(ctx context.Context, group string) (int, error) {
	for total := 0; ; {
		var n int
		// Not c.writes: this call may take longer than leaderTimeout.
		err := c.session.Change(ctx, func(ctx context.Context) error { return c.call(ctx, c.names, "leave_dead", &n, group) })
		if total > 0 && errors.Is(err, ErrUnknownName) {
			return total, nil // the group ended with its last member
		}
		total += n
		if err != nil || n == 0 {
			return total, err
		}
	}
}

// GroupHealth counts the members of a group that pass the name server's health checks.  Standbys count as alive.
type GroupHealth struct {
	Members int  `json:"members" pyro:"members"`
	Alive   int  `json:"alive" pyro:"alive"`
	Primary bool `json:"primary" pyro:"primary"` // the group is active/standby
}

// MemberHealth is a member of a group as the name server knows it.
type MemberHealth struct {
	ID      string `pyro:"id"`
	URI     string `pyro:"uri"`
	Zone    string `pyro:"zone"`
	Weight  int    `pyro:"weight"`
	Alive   bool   `pyro:"alive"`
	Reason  string `pyro:"reason"`  // why it is not alive; begins with "unready: " if its own health check fails
	Standby bool   `pyro:"standby"` // gets no calls, since another member is active, or this one is not ready and another is
}

// Members returns all members of a group with their health, including those that cannot be called.
// To call a group, use [Client.Group].
//
// A replica that waits to take over from another build is alive and a standby, and its Reason names its build.
func (c *Client) Members(ctx context.Context, group string) ([]MemberHealth, error) {
	list, err := c.readMembers(ctx, group)
	if errors.Is(err, python.AttributeError) { // a stock name server
		e, err := c.Lookup(ctx, group)
		return []MemberHealth{{ID: e.URI.String(), URI: e.URI.String(), Alive: true}}, err
	}
	var members []MemberHealth
	for _, m := range list.members {
		health := m.MemberHealth
		if builds.ParseStanding(m.Reason).IsStandby() {
			health.Alive, health.Standby = true, true
		}
		members = append(members, health)
	}
	return members, err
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
