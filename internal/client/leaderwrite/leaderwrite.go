// Package leaderwrite sends the writes of a client.  Each write has an idempotency key, so it is
// applied once however often, and to whichever nodes, it is sent.  Writes go to the leader if that
// is known, which saves a hop.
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
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/once"
)

// leaderAnnotation carries the leader's address in a follower's reply to a write.
const leaderAnnotation = "PCLD"

// Client tracks the idempotency keys of one client, and the leader.  The zero value is ready.  It
// is safe for concurrent use.
type Client struct {
	leader  atomic.Pointer[address] // the leader named in the latest reply with a hint; nil if unknown
	numbers failover.Numbers
	idle    idleSeries
}

type address struct {
	host string
	port int
}

// Change runs f, which makes one call, with an idempotency key, and learns the leader from the
// reply.
func (c *Client) Change(ctx context.Context, f func(context.Context) error) error {
	ctx, end := c.Number(ctx)
	defer end()
	return c.Follow(ctx, f)
}

// Follow runs f, which makes one call, and learns the leader from the reply.
func (c *Client) Follow(ctx context.Context, f func(context.Context) error) error {
	var reply core.Annotations
	err := f(core.WithReplyAnnotations(ctx, &reply))
	if text, ok := reply[leaderAnnotation]; ok {
		host, digits, _ := net.SplitHostPort(string(text)) // a malformed address matches no member
		port, _ := strconv.Atoi(digits)
		c.leader.Store(&address{host, port})
	}
	return err
}

// Pick is a [failover.Picker] that picks the leader if it is among the members, and else a random
// one.
func (c *Client) Pick(members []failover.Member) int {
	if i := c.leaderAmong(members); i >= 0 {
		return i
	}
	return rand.IntN(len(members))
}

// PickOr is Pick with other as the fallback.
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

// Number returns a context whose call has an idempotency key.  Call end after the last retry.
func (c *Client) Number(ctx context.Context) (keyed context.Context, end func()) {
	number, end := c.numbers.Next()
	return number.Context(ctx), end
}

// Number is an idempotency key, as the replicated state stores it.  The zero value means none.
type Number struct {
	Session         string
	Sequence, Floor uint64
}

// Of returns the idempotency key of the call that ctx belongs to.  Its error is a Pyro exception,
// ready to return to the client.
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

// TellLeader adds the leader's address to the reply of a call, unless address is empty.
func TellLeader(ctx context.Context, address string) {
	if address != "" {
		core.AnnotateReply(ctx, leaderAnnotation, []byte(address))
	}
}
