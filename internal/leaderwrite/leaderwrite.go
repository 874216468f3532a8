// Package leaderwrite sends the writes of a client.  Each call has an idempotency key, so that the
// change happens once, however often the call is sent, and to whichever nodes.  Calls go to the
// leader if it is known, which saves the way from another node to it.
package leaderwrite

import (
	"context"
	"math/rand/v2"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/once"
	"github.com/pyro-cluster/pyro-cluster/failover"
)

// leaderAnnotation tells a client that has sent a change to another node than the leader where the
// leader is.
const leaderAnnotation = "PCLD"

// Client makes the changes of one client.  The zero value is ready.  It is safe for concurrent use.
type Client struct {
	leader  atomic.Pointer[address] // as another node said; nil if unknown
	numbers failover.Numbers
}

type address struct {
	host string
	port int
}

// Change gives the call that f makes a number, and learns from its reply which node leads.
func (c *Client) Change(ctx context.Context, f func(context.Context) error) error {
	ctx, end := c.Number(ctx)
	defer end()
	return c.Follow(ctx, f)
}

// Follow learns from the reply to the call that f makes which node leads.
func (c *Client) Follow(ctx context.Context, f func(context.Context) error) error {
	var reply core.Annotations
	err := f(core.WithReplyAnnotations(ctx, &reply))
	if text, ok := reply[leaderAnnotation]; ok {
		host, digits, _ := net.SplitHostPort(string(text)) // what is no address matches no member
		port, _ := strconv.Atoi(digits)
		c.leader.Store(&address{host, port})
	}
	return err
}

// Pick is a [failover.Picker] that takes the leader if it is among the members, and else any.
func (c *Client) Pick(members []failover.Member) int {
	if i := c.leaderAmong(members); i >= 0 {
		return i
	}
	return rand.IntN(len(members))
}

// PickOr returns a policy that takes the leader if it is among the members, and else does what
// other says.
func (c *Client) PickOr(other failover.Picker) failover.Picker {
	return func(members []failover.Member) int {
		if i := c.leaderAmong(members); i >= 0 {
			return i
		}
		return other(members)
	}
}

// leaderAmong returns -1 if the leader is not known, or not among the members.
func (c *Client) leaderAmong(members []failover.Member) int {
	leader := c.leader.Load()
	return slices.IndexFunc(members, func(m failover.Member) bool {
		return leader != nil && m.URI.Port == leader.port && strings.EqualFold(m.URI.Host, leader.host)
	})
}

// Number returns a context whose call has a number.  end must follow when nobody will repeat the
// call.
func (c *Client) Number(ctx context.Context) (numbered context.Context, end func()) {
	number, end := c.numbers.Next()
	return number.Context(ctx), end
}

// Number is the number of a call as the replicated state has it.  The zero value is that of a
// client that numbers nothing.
type Number struct {
	Session         string
	Sequence, Floor uint64
}

// Of returns the number of the call that ctx belongs to.  The error is an exception for its caller.
func Of(ctx context.Context) (Number, error) {
	data, ok := core.RequestAnnotation(ctx, once.Annotation)
	if !ok {
		return Number{}, nil
	}
	n, err := once.Parse([]byte(data))
	if err != nil {
		return Number{}, err
	}
	return Number{data[:len(n.Session)], n.Sequence, n.Floor}, nil
}

// TellLeader lets the reply of a call say where the leader is, unless address is empty.
func TellLeader(ctx context.Context, address string) {
	if address != "" {
		core.AnnotateReply(ctx, leaderAnnotation, []byte(address))
	}
}
