package replica

import (
	"context"
	"encoding/binary"
	"math/rand/v2"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/callmeta"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/varint"
)

// call is a call that changes the object, as stored in the log.
type call struct {
	session    [16]byte // session, sequence and floor form the idempotency key
	sequence   uint64
	floor      uint64 // the caller will not retry calls with lower sequence numbers
	method     string
	serializer uint8 // id of the caller's serializer, for the arguments and the result
	from       Client
	args       []byte // an encoded list

	unintercepted bool // logged without the interceptor, see firstBatch
}

func (c *call) append(b []byte) []byte {
	b = append(b, c.session[:]...)
	b = varint.AppendUint(b, c.sequence, c.floor)
	b = varint.AppendBytes(b, c.method)
	b = append(b, c.serializer)
	b = varint.AppendBytes(b, c.from.Principal)
	b = varint.AppendBytes(b, c.from.Address)
	return varint.AppendBytes(b, c.args)
}

func (c *call) read(r *varint.Reader) {
	copy(c.session[:], r.Take(len(c.session)))
	c.sequence, c.floor = r.Uint(), r.Uint()
	c.method = string(r.Bytes())
	c.serializer = r.Byte()
	c.from = Client{string(r.Bytes()), string(r.Bytes())}
	c.args = r.Bytes()
}

// readCalls decodes what follows the prefix of an event with calls.
func readCalls(body []byte) (head callsHead, calls []call, err error) {
	r := newReader(body)
	head.read(r)
	for r.More() && r.Err() == nil {
		c := call{unintercepted: head.batch < firstBatch}
		c.read(r)
		calls = append(calls, c)
	}
	return head, calls, r.Err()
}

// callKey is the part of an idempotency key that identifies a call.
type callKey struct {
	session  [16]byte
	sequence uint64
}

func (c *call) key() callKey { return callKey{c.session, c.sequence} }

func (c *call) setNumber(n failover.Number) {
	c.session, c.sequence, c.floor = n.Session, n.Sequence, n.Floor
}

// Client identifies the sender of a call.
type Client struct {
	Principal string // see [core.CallInfo]
	Address   string // host:port
}

func clientOf(info *core.CallInfo) (c Client) {
	if info != nil {
		c.Principal = info.Principal
		if info.Peer != nil {
			c.Address = info.Peer.String()
		}
	}
	return c
}

// orderedCall is the context of a method that changes the object.  It is never canceled, since the
// replicas would not agree on when, and holds nothing that differs between replicas.
type orderedCall struct {
	context.Context
	now  time.Time
	key  callKey
	from Client
	seed [32]byte
	rand *rand.Rand // created on first use
}

type orderedKey struct{}

func (c *orderedCall) Value(key any) any {
	switch key.(type) {
	case orderedKey:
		return c
	case callmeta.IDKey:
		return callmeta.IDOfKey(c.key.session, c.key.sequence)
	}
	return nil
}

// seedOf derives the random seed of a call from the seed of its event and its index there.
func seedOf(event [16]byte, place int) (seed [32]byte) {
	copy(seed[:], event[:])
	binary.BigEndian.PutUint64(seed[16:], uint64(place))
	return seed
}

// Now returns the time of the call that ctx belongs to, in UTC.  It is the same on all replicas,
// and never earlier than that of the previous call.  In a read-only method, and outside of calls,
// it is [time.Now].  If the cluster's time steps back, a write's time stands still until that has caught up.
func Now(ctx context.Context) time.Time {
	if c, ok := ctx.Value(orderedKey{}).(*orderedCall); ok {
		return c.now
	}
	return time.Now()
}

// Rand returns a deterministic random source for the call that ctx belongs to.  It yields the same
// numbers on all replicas, and different ones for each call.  They are unpredictable before the
// call, but anybody who reads the log can compute them afterwards: do not use them for secrets.  In
// a read-only method, and outside of calls, the source is seeded randomly.
func Rand(ctx context.Context) *rand.Rand {
	c, ok := ctx.Value(orderedKey{}).(*orderedCall)
	if !ok {
		return rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64()))
	}
	if c.rand == nil {
		c.rand = rand.New(rand.NewChaCha8(c.seed))
	}
	return c.rand
}

// Caller returns the client that made the call that ctx belongs to.  It is the same on all
// replicas.  For a call that a node forwards, it is the node.
func Caller(ctx context.Context) Client {
	if c, ok := ctx.Value(orderedKey{}).(*orderedCall); ok {
		return c.from
	}
	return clientOf(core.CallInfoFrom(ctx))
}
