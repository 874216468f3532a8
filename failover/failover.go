package failover

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/outcomes"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/servedcall"
)

// Options set up a [Proxy]; the zero value is useful.
type Options struct {
	// Contracts declares contracts by method name, in addition to those that the servers declare;
	// the more permissive of the two applies.  The contract of an attribute is about setting it,
	// which is plain unless it is declared idempotent.
	Contracts map[string]expose.Contract
	// AttemptTimeout, if positive, cancels an attempt at a call that may be retried, and moves on to
	// the next member.  It doubles after each round in which all members failed, five times at most.
	// It suits methods that are known to be quick.  By default no attempt is given up for being
	// slow: after 750 ms the call may also go to another member, and the first reply wins.
	AttemptTimeout time.Duration
	// ConnectTimeout bounds connecting to one member, in place of Proxy.ConnectTimeout; zero or
	// less means 500 ms.  It doubles like AttemptTimeout, for members whose authentication is slow.
	ConnectTimeout time.Duration
	// SilenceTimeout is the keepalive timeout: how long a member may answer neither calls nor PING
	// while calls wait for it.  It replaces Proxy.SilenceTimeout; zero or less means a second.
	//
	// New calls avoid the member after 200 ms, or after half of the timeout if that is less.  Calls
	// in flight end before the timeout has passed: those that may run twice are retried on another
	// member, and the others fail with an unknown outcome ([core.ErrSilent]).  A server that is
	// paused for less than half of the timeout, by its garbage collector or a busy machine, loses
	// no call.  Within one network 300 ms is enough.  Stock Python servers answer no PING during a
	// call, so calls to them wait for their context.
	SilenceTimeout time.Duration
	// CallTimeout bounds a whole call whose context has no deadline; zero means 10 s, negative no
	// bound.
	CallTimeout time.Duration
	// KeepReceipt keeps the receipt of the last call for [Proxy.LastCall].  It costs each call some
	// allocations.
	KeepReceipt bool
	// ReachTimeout fails a call with [ErrUnreachable] if no member has received it within this
	// time.  It is for callers that give methods a long deadline, but want to fail fast when no
	// server runs.  Zero means that a call keeps trying until its deadline.
	ReachTimeout time.Duration
	// Refresh is the maximum age of the member list while calls are made; zero or less means 2 s.
	// The list is also fetched again after a failure.  A [Follower] reports changes at once.
	Refresh time.Duration
	// Zone, if not empty, is the preferred zone.  Members of other zones are called when no member of
	// this zone can serve a call.  They may also get the hedge of a read-only call that has used half of
	// its timeout, unless NoHedging is set.
	Zone string
	// Pick is the load-balancing policy; nil means power of two choices, by weights, latencies and
	// calls in flight, with outlier detection.  Under any other policy, a call queues at a busy member.
	Pick Picker
	// Subset is how many members of a large group this proxy calls (subsetting), so that thousands
	// of clients do not all connect to thousands of servers.  Each proxy chooses its subset at
	// random, by the members' weights, and keeps those members for as long as they are in the
	// group.  The others get calls only when no member of the subset is healthy.  Zero means 32, or
	// all if Pick is set; negative means all.  Calls by key always go to the member of their key.
	Subset int
	// KeyLoad bounds the load of hot keys (consistent hashing with bounded loads).  A member that
	// has more than KeyLoad times the average number of calls in flight, say 1.25, spills further
	// calls to the key's next member.  It is for caches: stateful members need all calls of a key.
	// Zero means no bound.
	KeyLoad float64
	// NoHedging sends each call to one member at a time, for as long as that member answers pings.
	// Pick and calls by key imply it.  Otherwise a call that may be retried also goes to a second
	// member once it exceeds the method's p95 latency, but not before 750 ms unless the method is
	// read-only or its contract allows it ([expose.Contract.Hedged]).
	NoHedging bool
	// HedgeAfter, if positive, replaces the p95 latency as the time after which a read-only or
	// [expose.Contract.Hedged] call also goes to a second member.  The first result wins, and an
	// exception of the hedge does not end the first attempt.  An attempt that takes longer counts as a
	// failure for outlier detection, even if it succeeds.  The option does not apply to calls by key,
	// batches or replicated objects.
	//
	// A negative value fails all calls with a [core.LocalError].  So does a combination with
	// NoHedging, Pick or AttemptTimeout.
	HedgeAfter time.Duration
	// RetryOn lists exceptions that depend on the member, such as "my database is down".  If a
	// read-only or idempotent method raises one, the call goes to another member.  It asks at most
	// five members, once each, and then returns the last exception.  The option does not apply to
	// calls by key, batches, the items of a stream, or replicated objects.
	//
	// An entry is a [python.ExceptionClass], or an error that is registered with
	// [python.RegisterError] or [python.RegisterErrorValue].  Any other entry fails all calls with a
	// [core.LocalError].  Go knows the subclasses only of Pyro's own exceptions, so list each class.
	RetryOn []error
	// MaxCrashes is how many distinct members one request may end, for instance by using up their
	// memory.  The call then fails with an unknown outcome, so that the others survive.  So does a
	// harmless call whose members are killed one after the other.  Zero means no limit, with one
	// warning if a call keeps losing its connection; negative means no limit and no warning.
	//
	// Nodes do not count, nor members that were stopping, answer right afterwards, or may have been
	// dead before.  The last includes all members if Proxy.Dial returns no [syscall.Conn].
	// With a limit of 1, one crash fails all calls in flight on that member, and slow calls are not hedged.
	MaxCrashes int
	// Proxy are the options for the connection to each member.
	Proxy core.ProxyOptions
	// Logger logs when members are ejected and come back; nil discards that.
	Logger *slog.Logger
	// Observer is notified of calls, attempts and ejections; nil costs nothing.
	Observer Observer
	// Intercept, when not nil, wraps each call with all of its attempts (package tracing makes
	// spans with it).  It calls run once, with ctx or a context derived from it, and returns the
	// error of run.  Proxy.Intercept wraps the single attempts.
	Intercept func(ctx context.Context, group, method string, run func(ctx context.Context) error) error
}

func (o Options) withDefaults() Options {
	orDefault := func(d *time.Duration, def time.Duration) {
		if *d <= 0 {
			*d = def
		}
	}
	o.AttemptTimeout = max(o.AttemptTimeout, 0)
	orDefault(&o.ConnectTimeout, 500*time.Millisecond)
	orDefault(&o.SilenceTimeout, time.Second)
	orDefault(&o.Refresh, 2*time.Second)
	if o.Subset == 0 && o.Pick != nil {
		o.Subset = -1 // A random subset would distort the order and the shares that a policy promises.
	} else if o.Subset == 0 {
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
// A call goes to one healthy member, picked by power of two choices, and fails over to the next as
// the package comment describes.  When all members have failed, the proxy backs off and starts a
// new round, until the context or CallTimeout ends or all members have denied access
// ([core.ErrNotAdmitted]).  A member that fails is ejected for a while, then probed.  A member that
// answers nothing while calls wait for it, however short their deadlines are, is avoided until it
// answers a PING; SilenceTimeout says what happens to the waiting calls.
//
// An error is a *[CallError] if no replica took the call, a *python.Exception if the method raised it,
// core.ErrClosed after Close, and a *core.LocalError if it is a mistake of the caller.
type Proxy struct {
	group    string
	resolver Resolver
	follower Follower // the resolver, if it is one
	opts     Options
	dial     func(python.URI) endpoint
	epoch    time.Time // origin of the int64 timestamps, which are in nanoseconds
	budget   *budget
	numbers  Numbers       // idempotency keys for [expose.Numbered] methods
	id       keyHash       // random identity of this client, see view.chooseSubset
	observer GroupObserver // nil if nobody observes

	hedges, failovers throttle // limit the two kinds of backup attempts

	routes    bool     // the proxy belongs to a Router
	inherited *history // member statistics of the Router's previous proxy for the group, or nil

	// life ends with Close.  It is stored because refreshing and probing serve all calls, and so
	// belong to no call's context.
	life context.Context
	end  context.CancelCauseFunc
	work sync.WaitGroup // refreshing and probing

	view            atomic.Pointer[view]    // nil before the first fetch and after Close; replaced under mu
	fetched         atomic.Int64            // when the last fetch began
	due             atomic.Int64            // when a call should start the next fetch
	freshBy         atomic.Int64            // time until which calls wait for the current fetch, see awaitFresh
	methodLatencies methodLatencies         // p95 of each repeatable method
	races           sync.Pool               // holds *race values
	last            atomic.Pointer[Receipt] // see LastCall
	watched         atomic.Int64            // when watch last checked for silent members

	failures    outcomes.Failures // failed calls that the resolver has yet to report
	isReporting atomic.Bool       // keepReporting runs

	checkOptions      func() (exceptionClasses, error) // runs Options.check once; nil unless Options.needsCheck
	crashWarning      sync.Once                        // see warnOfCrashes
	retryOnWarning    sync.Once                        // see warnOfIneffectiveOptions
	hedgeAfterWarning sync.Once

	mu      sync.Mutex // guards what follows
	closed  bool
	fetch   *fetch                // the fetch in progress
	settled int64                 // when the last fetch ended
	retired map[*replica]struct{} // members that left the group with calls in flight
	lost    error                 // why oneway calls to a member that left may be lost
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
	if signer, ok := r.(interface{ ServerToken(python.URI) string }); ok && opts.Proxy.ServerToken == nil {
		opts.Proxy.ServerToken = signer.ServerToken
	}
	toMember := opts.Proxy
	toMember.ConnectAnnotations = servedcall.WithFailover(toMember.ConnectAnnotations)
	return newProxy(group, r, opts, func(uri python.URI) endpoint { return newCoreEndpoint(uri, toMember) })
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
	if opts.needsCheck() {
		p.checkOptions = sync.OnceValues(p.opts.check)
	}
	p.follower, _ = r.(Follower)
	if opts.Observer != nil {
		p.observer = opts.Observer.Group(group)
	}
	p.life, p.end = context.WithCancelCause(context.Background())
	return p
}

// Call implements core.Caller.
func (p *Proxy) Call(ctx context.Context, method string, out any, args ...any) error {
	return p.do(ctx, request{kind: callMethod, name: method, out: out, args: args, contract: p.opts.Contracts[method]})
}

// CallOneway sends a call to one member without waiting for a reply.  A nil error means only that
// the call was written.
func (p *Proxy) CallOneway(ctx context.Context, method string, args ...any) error {
	return Keyed{proxy: p}.CallOneway(ctx, method, args...)
}

// Invoke implements core.Invoker.
func (p *Proxy) Invoke(ctx context.Context, v *core.Invocation) error {
	return p.do(ctx, request{kind: invoke, name: v.Method(), encoded: v, contract: p.opts.Contracts[v.Method()]})
}

// Batch returns an empty batch of calls, all of which go to one member.  A batch with an unknown
// outcome is retried only if all of its methods are read-only, except for at most one idempotent
// one.
func (p *Proxy) Batch() *core.Batch { return core.NewBatch(p) }

// SendBatch implements core.BatchSender.
func (p *Proxy) SendBatch(ctx context.Context, calls core.BatchCalls, results *any) error {
	return Keyed{proxy: p}.SendBatch(ctx, calls, results)
}

// Attr implements core.Caller.  Reading an attribute is a read-only call, so a Python property with
// side effects should be a method.
func (p *Proxy) Attr(ctx context.Context, name string, out any) error {
	return Keyed{proxy: p}.Attr(ctx, name, out)
}

// SetAttr implements core.Caller.  After an unknown outcome it is retried only if
// [Options].Contracts declares the attribute idempotent, because a late retry would overwrite what
// other clients have set meanwhile.
func (p *Proxy) SetAttr(ctx context.Context, name string, value any) error {
	return Keyed{proxy: p}.SetAttr(ctx, name, value)
}

// Close implements core.Caller.  It waits for the proxy's goroutines, and leaves the resolver open.
// Those goroutines call the Resolver and the Observer, which would therefore deadlock if they
// called Close synchronously.  Oneway calls are delivered first, see [core.Proxy.Close].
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
	var closing sync.WaitGroup
	errs := make([]error, len(open))
	for i, r := range open {
		closing.Go(func() { errs[i] = r.endpoint.Close() })
	}
	closing.Wait()
	p.work.Wait()
	p.mu.Lock()
	defer p.mu.Unlock()
	errs, p.lost = append(errs, p.lost), nil
	return errors.Join(errs...)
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

// now returns the nanoseconds since the proxy's epoch.
func (p *Proxy) now() int64 { return int64(time.Since(p.epoch)) }
