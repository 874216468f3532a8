package failover

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// Options set up a [Proxy]; the zero value is useful.
type Options struct {
	// Contracts declares methods of the group by name, in addition to what the servers declare; the
	// more permissive of the two counts. That of an attribute is about setting it, which is plain
	// unless it is declared idempotent.
	Contracts map[string]expose.Contract
	// AttemptTimeout bounds one attempt at an idempotent or read-only call, so that a silent
	// replica costs no more than this; zero or less means 750 ms.  The timeout doubles after each
	// round in which all members failed, so that a slow method finishes in the end.  Calls that must
	// not be retried wait for their context, unless the member stops answering pings.
	AttemptTimeout time.Duration
	// ConnectTimeout bounds connecting to one replica, in place of Proxy.ConnectTimeout; zero or
	// less means 500 ms.  It doubles likewise, for members that take long to find out who is there.
	ConnectTimeout time.Duration
	// SilenceTimeout is how long a member may answer neither calls nor PING while calls wait for
	// it, in place of Proxy.SilenceTimeout; zero or less means a second.  New calls avoid the
	// member after 200 ms, or half of that time if it is less.  Before all of it has passed the
	// calls under way end: those that may run twice are sent to another member, and the callers of
	// the others learn that nobody knows whether they ran ([core.ErrSilent]).  A server that is
	// paused for less than half of it, by its garbage collector or a busy machine, loses no call.
	// Between machines of one network 300 ms will do.  Stock Python servers answer no PING during a
	// call, which waits for its context there.
	SilenceTimeout time.Duration
	// CallTimeout bounds a whole call whose context has no deadline; zero means 10 s, negative no
	// bound.
	CallTimeout time.Duration
	// KeepReceipt keeps the receipt of the last call for [Proxy.LastCall].  It costs each call some
	// allocations.
	KeepReceipt bool
	// ReachTimeout ends a call earlier that no member has received so far ([ErrUnreachable]).  It
	// is for callers who give methods much time, but want to hear soon that no server runs.  Zero
	// means that a call looks for a member until its time is over.
	ReachTimeout time.Duration
	// Refresh is how old the member list may get while calls are made; zero or less means 2 s.  It
	// is also read again after a failure.  A [Follower] tells changes at once.
	Refresh time.Duration
	// Zone, if not empty, is preferred: members of other zones are called only when none of it
	// answers.
	Zone string
	// Pick is the load-balancing policy; nil means power of two choices, by weights, latencies and
	// calls under way.
	Pick Picker
	// Subset is how many members of a large group this proxy calls, so that thousands of clients do
	// not all connect to thousands of servers.  Each proxy has others, chosen by chance and by the
	// members' weights, and keeps them for as long as they are in the group.  The rest gets calls
	// only when none of them is well.  Zero means 32; negative means all.  Calls by key go to the
	// member of their key in any case.
	Subset int
	// KeyLoad bounds what keys that are in great demand do to the members they belong to: one that
	// has more than KeyLoad times the average of the calls under way, say 1.25, gives up further
	// ones to the next member for that key.  It is for caches: members with a state need all calls
	// of a key.  Zero means no bound.
	KeyLoad float64
	// NoHedging sends each call to one member at a time.  Otherwise, without a policy of Pick, a
	// second member is asked as well when the first takes longer than 19 of 20 calls of the method,
	// if the method only reads or its contract allows it ([expose.Contract.Hedged]).
	NoHedging bool
	// Proxy are the options for the connection to each member.
	Proxy core.ProxyOptions
	// Logger gets members that were ejected and came back; nil discards them.
	Logger *slog.Logger
	// Observer is told of calls, attempts and members; nil costs nothing.
	Observer Observer
	// Intercept, when not nil, is asked to make each call, with all of its attempts, for what
	// concerns all calls (package tracing makes spans).  It calls run once, with ctx or a context
	// that is made of it, and returns the error of run.  Proxy.Intercept makes the attempts.
	Intercept func(ctx context.Context, group, method string, run func(ctx context.Context) error) error
}

func (o Options) withDefaults() Options {
	orDefault := func(d *time.Duration, def time.Duration) {
		if *d <= 0 {
			*d = def
		}
	}
	orDefault(&o.AttemptTimeout, 750*time.Millisecond)
	orDefault(&o.ConnectTimeout, 500*time.Millisecond)
	orDefault(&o.SilenceTimeout, time.Second)
	orDefault(&o.Refresh, 2*time.Second)
	if o.Subset == 0 {
		o.Subset = defaultSubset
	}
	if o.CallTimeout == 0 {
		o.CallTimeout = 10 * time.Second
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	return o
}

// Proxy calls an object group.  It is safe for concurrent use.
//
// A call goes to one member, picked by power of two choices among the healthy ones; if it fails
// there it goes to the next, as the package comment says.  When all members failed it starts anew
// after a pause, until the context or CallTimeout ends: members may come back, unless none of them
// let the caller in ([core.ErrNotAdmitted]).  Members that fail are left out for a while, then
// probed.  One that answers nothing while calls wait for it, however short their deadlines are, is
// asked by a PING, and left out until it answers that; see SilenceTimeout for the calls that wait.
//
// An error is a *[CallError] if no replica answered, a *python.Exception if the method raised it,
// core.ErrClosed after Close, and a *core.LocalError if it is a mistake of the caller.
type Proxy struct {
	group    string
	resolver Resolver
	follower Follower // the resolver, if it is one
	opts     Options
	dial     func(python.URI) endpoint
	epoch    time.Time // times of replicas are nanoseconds since then
	budget   *budget
	numbers  Numbers       // of calls whose methods are numbered
	id       keyHash       // of this client among others, see view.chooseNear
	observer GroupObserver // nil if nobody observes

	// life ends with Close.  It is kept because refreshing and probing serve all calls, so they
	// belong to no call's context.
	life context.Context
	end  context.CancelCauseFunc
	work sync.WaitGroup // refreshing and probing

	view            atomic.Pointer[view]    // nil before the first fetch and after Close; replaced under mu
	fetched         atomic.Int64            // when the last fetch began
	due             atomic.Int64            // when calls begin the next one
	methodLatencies methodLatencies         // of the methods that are hedged
	hedges          sync.Pool               // of *hedge
	last            atomic.Pointer[Receipt] // see LastCall
	watched         atomic.Int64            // when somebody last looked for members that are silent

	mu      sync.Mutex // guards what follows
	closed  bool
	fetch   *fetch                // the one under way
	retired map[*replica]struct{} // left the group, calls still under way
}

var (
	_ core.Caller      = (*Proxy)(nil)
	_ core.Invoker     = (*Proxy)(nil)
	_ core.BatchSender = (*Proxy)(nil)
)

// New returns a proxy for the group of that name; it does no I/O.
func New(group string, r Resolver, opts Options) *Proxy {
	opts = opts.withDefaults()
	opts.Proxy.ConnectTimeout, opts.Proxy.SilenceTimeout = opts.ConnectTimeout, opts.SilenceTimeout
	return newProxy(group, r, opts, func(uri python.URI) endpoint { return core.NewProxy(uri, opts.Proxy) })
}

func newProxy(group string, r Resolver, opts Options, dial func(python.URI) endpoint) *Proxy {
	p := &Proxy{
		group:    group,
		resolver: r,
		opts:     opts.withDefaults(),
		dial:     dial,
		epoch:    time.Now(),
		budget:   newBudget(),
		id:       keyHash(rand.Uint64()),
		retired:  make(map[*replica]struct{}),
	}
	p.follower, _ = r.(Follower)
	if opts.Observer != nil {
		p.observer = opts.Observer.Group(group)
	}
	p.life, p.end = context.WithCancelCause(context.Background())
	return p
}

// Call implements core.Caller.  It and Invoke are written out, the other calls are those of a
// [Keyed] without a key.
func (p *Proxy) Call(ctx context.Context, method string, out any, args ...any) error {
	return p.do(ctx, request{kind: callMethod, name: method, out: out, args: args, contract: p.opts.Contracts[method]})
}

// CallOneway sends a call to one member and does not wait: nil says that it was written, no more.
func (p *Proxy) CallOneway(ctx context.Context, method string, args ...any) error {
	return Keyed{proxy: p}.CallOneway(ctx, method, args...)
}

// Invoke implements core.Invoker.
func (p *Proxy) Invoke(ctx context.Context, v *core.Invocation) error {
	return p.do(ctx, request{kind: invoke, name: v.Method(), encoded: v, contract: p.opts.Contracts[v.Method()]})
}

// Batch returns an empty batch of calls, all of which go to one member.  It may be sent again, when
// its outcome is unknown, if its methods are read-only, but for one at most that is idempotent.
func (p *Proxy) Batch() *core.Batch { return core.NewBatch(p) }

// SendBatch implements core.BatchSender.
func (p *Proxy) SendBatch(ctx context.Context, calls core.BatchCalls, results *any) error {
	return Keyed{proxy: p}.SendBatch(ctx, calls, results)
}

// Attr implements core.Caller: reading an attribute is a read-only call.  What has an effect when
// it is read, as a property of Python's may, should be a method.
func (p *Proxy) Attr(ctx context.Context, name string, out any) error {
	return Keyed{proxy: p}.Attr(ctx, name, out)
}

// SetAttr implements core.Caller.  It is sent again, when its outcome is unknown, only if
// [Options].Contracts declares the attribute idempotent: a repetition that comes late undoes what
// others have set meanwhile.
func (p *Proxy) SetAttr(ctx context.Context, name string, value any) error {
	return Keyed{proxy: p}.SetAttr(ctx, name, value)
}

// Close implements core.Caller. It returns when no goroutine of the proxy is left; the resolver
// stays open. The Resolver and the Observer are called by those goroutines: one that closes the
// proxy has to do so on a goroutine of its own, or it waits for itself.
func (p *Proxy) Close() error {
	p.mu.Lock()
	var open []*replica
	if !p.closed {
		p.closed = true
		if v := p.view.Swap(nil); v != nil {
			for _, c := range v.candidates {
				open = append(open, c.replica)
			}
		}
		for r := range p.retired {
			open = append(open, r)
		}
	}
	p.mu.Unlock()

	p.end(core.ErrClosed)
	for _, r := range open {
		r.close()
	}
	p.work.Wait()
	return nil
}

// backgroundLocked runs fn on a goroutine that Close waits for, with a context that Close ends.  It
// reports whether the proxy is still open.
func (p *Proxy) backgroundLocked(timeout time.Duration, fn func(ctx context.Context)) bool {
	if p.closed {
		return false
	}
	p.work.Go(func() {
		ctx, cancel := context.WithTimeout(p.life, timeout)
		defer cancel()
		fn(ctx)
	})
	return true
}

// now is the time on the clock of the replicas' states.
func (p *Proxy) now() int64 { return int64(time.Since(p.epoch)) }
