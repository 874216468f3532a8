package failover

import (
	"context"
	"math"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/errcode"
)

const (
	// latencyGain is the weight of a sample in the moving average (EWMA) of the latency, as for
	// TCP's round-trip time (RFC 6298).
	latencyGain = 1.0 / 8
	// latencyDecay is the time in which the average decays to 1/e.  If it is much shorter, a slow
	// replica is tried too often; if much longer, one that has recovered stays idle.
	latencyDecay = 10 * time.Second
	// latencyForget is the age at which the average is discarded.
	latencyForget = 4 * latencyDecay
	// ejectBase is how long a replica is ejected after its first failure.  The time doubles with
	// each further failure, up to ejectMax.  That can be short, since a probe costs only one PING.
	ejectBase = 100 * time.Millisecond
	ejectMax  = 3 * time.Second
)

// endpoint is the interface through which the group proxy calls one replica.
type endpoint interface {
	Conn
	CallOneway(ctx context.Context, method string, args ...any) error
	IsDraining() bool
	pin() pinned
}

// pinned makes the calls that depend on a server's contracts; a [core.Pinned] is one.
type pinned interface {
	core.Invoker
	core.BatchSender
	Call(ctx context.Context, method string, out any, args ...any) error
	Contract(method string) expose.Contract
	IsOneway(method string) bool
}

// coreEndpoint is the endpoint of a real server.
type coreEndpoint struct {
	*core.Proxy
	health *core.Proxy // separate proxy for Ping; nil with IsolateCalls
}

func newCoreEndpoint(uri python.URI, opts core.ProxyOptions) coreEndpoint {
	e := coreEndpoint{Proxy: core.NewProxy(uri, opts)}
	if !opts.IsolateCalls {
		opts.IsolateCalls = true // makes the idle connection of the health check expire
		e.health = core.NewProxy(uri, opts)
	}
	return e
}

// Ping checks that the server is alive.  If the server does not multiplex, Ping uses a separate
// connection, which does not count against MaxConns.  Borrowing one from the pool would move a
// sequential caller to another connection, and so to another session instance.  The pool is only the
// fallback for a server that accepts no new connections, as while it drains.
func (r coreEndpoint) Ping(ctx context.Context) error {
	if r.health == nil || !r.IsPlain() {
		return r.Proxy.Ping(ctx)
	}
	err := r.health.Ping(ctx)
	if err == nil || isSilence(err) || ctx.Err() != nil {
		return err
	}
	code, _ := errcode.OfRefusal(err)
	if code == errcode.TooManyConnections && r.IsConnected() {
		return nil // the server is alive and full, but this proxy already has connections
	}
	return r.Proxy.Ping(ctx)
}

// Close closes all connections to the server.
func (r coreEndpoint) Close() error {
	if r.health != nil {
		r.health.Close()
	}
	return r.Proxy.Close()
}

func (r coreEndpoint) pin() pinned { return r.Pin() }

// awaitStreams returns soon after the last item stream has ended, or when ctx ends.
func (r coreEndpoint) awaitStreams(ctx context.Context) {
	for r.HasStreams() {
		select {
		case <-time.After(time.Second):
		case <-ctx.Done():
			return
		}
	}
}

// replica is the state of one member, from when it appears in a list until it is gone from it.
//
// Picking reads it without a lock; mu serializes changes.  Times are nanoseconds since the proxy's
// epoch.
type replica struct {
	uri      python.URI
	endpoint endpoint

	pin       atomic.Pointer[pinned] // nil if the proxy has not connected since the last failure
	inflight  atomic.Int64           // calls in flight
	queued    atomic.Int64           // total calls queued at this member because all members were busy
	retired   atomic.Bool            // the member has left the group
	stopping  atomic.Bool            // it has left while it still answered, and not because its lease ran out
	isStalled atomic.Bool            // the current ejection is only for being slow
	probing   atomic.Bool            // a probe is in progress
	ejected   atomic.Int64           // end of the ejection; 0 if not ejected; untilPinged if only suspected
	graceEnds atomic.Int64           // time until which a suspect stays in service, see pingGrace
	holdEnds  atomic.Int64           // time until which oneway calls wait for a suspect's PING, see awaitPing
	handshake atomic.Int64           // duration of the last successful connect
	outlier   atomic.Int64           // time of the next trial call; 0 unless ejected as an outlier
	latency   atomic.Uint64          // moving average in nanoseconds, as float64 bits; 0 if not measured
	connected atomic.Int64           // time of the last handshake for a call
	measured  atomic.Int64           // time of the last sample

	isReplicated atomic.Bool // the member's object is replicated; known only if Options.needsCheck

	mu       sync.Mutex // held to change ejected, latency, measured, and what follows
	fails    int        // ejections since the last call that succeeded
	first    float64    // the latency of the first reply, until there is a second; 0: none
	failures failureStats
	streaks  map[string]streak // by method
	running  map[string]int    // calls in flight by method, without hedges
	liveness
}

func newReplica(uri python.URI, e endpoint) *replica { return &replica{uri: uri, endpoint: e} }

// connect connects to a replica and pins the contracts of its methods.
func (p *Proxy) connect(ctx context.Context, r *replica, timeout time.Duration) (pinned, error) {
	ctx, cancel := context.WithTimeout(core.WithConnectTimeout(ctx, timeout), timeout)
	defer cancel()
	began := time.Now()
	m, err := r.endpoint.Metadata(ctx)
	if err != nil {
		return nil, err
	}
	r.handshake.Store(int64(time.Since(began)))
	if p.opts.needsCheck() {
		r.isReplicated.Store(isReplicated(m))
		p.warnOfIneffectiveOptions(ctx, m)
	}
	pin := r.endpoint.pin()
	r.pin.Store(&pin)
	return pin, nil
}

// pinned returns the contracts that connect has pinned, or nil if connect must be called again.
func (r *replica) pinned() pinned {
	if pin := r.pin.Load(); pin != nil {
		return *pin
	}
	return nil
}

// expect returns the expected latency in nanoseconds, given the number of calls in flight; 0 if it
// is unknown.  While a first call is measuring it, other calls prefer any replica that is known to
// answer.
func (r *replica) expect(now, calls int64) float64 {
	latency := r.estimate(now)
	if latency == 0 && calls > 0 {
		return float64(time.Hour)
	}
	return latency
}

// estimate returns the average latency in nanoseconds; 0 if it is unknown.  It decays while no
// calls are made, so that a replica that was slow once gets another chance.
func (r *replica) estimate(now int64) float64 {
	age := max(now-r.measured.Load(), 0)
	if age > int64(latencyForget) {
		return 0
	}
	return math.Float64frombits(r.latency.Load()) * fade(age)
}

// fade returns the decay factor for a sample that is age nanoseconds old.
func fade(age int64) float64 {
	if age < int64(latencyDecay/100) {
		return 1 // close enough, and saves math.Exp for busy replicas
	}
	return math.Exp(-float64(age) / float64(latencyDecay))
}

// observeLocked adds a call's duration to the average.
//
// One outlier does not make a replica slow.  So a sample can raise the average by a factor of at
// most similarCost, and of the first two samples only the faster one counts.  Replies that are late
// together, after a pause of the server for instance, count as one: each is weighted by the
// fraction of its duration that has passed since the previous sample.
func (r *replica) observeLocked(now, nanos int64) {
	sample := float64(max(nanos, 1))
	old, age := math.Float64frombits(r.latency.Load()), max(now-r.measured.Load(), 0)
	switch {
	case old > 0 && age <= int64(latencyForget):
		keep := (1 - latencyGain*min(float64(age)/sample, 1)) * fade(age)
		sample = min(old*keep+sample*(1-keep), similarCost*old)
	case r.first == 0:
		r.first = sample
		return
	default:
		sample, r.first = min(sample, r.first), 0
	}
	r.latency.Store(math.Float64bits(sample))
	r.measured.Store(now)
}

// succeed records a call that the replica answered.  It reports whether the replica had been
// ejected since the last one.
func (r *replica) succeed(now, nanos int64, raised bool) (back bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !raised {
		r.observeLocked(now, nanos)
	} else if r.estimate(now) > 0 { // failing fast must not attract calls
		r.slowLocked(now, nanos)
	}
	r.answered = now
	back = r.fails > 0
	r.fails = 0
	r.ejected.Store(0)
	return back
}

// fail ejects the replica.  Failures during an ejection do not extend it, so calls that fail
// together count once.  It reports whether this is the first ejection since the last success.
func (r *replica) fail(now int64, isOnlySlow bool) (first bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.isStalled.Store(isOnlySlow && r.standing(now) != down)
	if !isOnlySlow {
		r.pin.Store(nil) // the next attempt connects first
	}
	if now < r.ejected.Load() {
		return false
	}
	pause := min(ejectBase<<min(r.fails, 10), ejectMax)
	pause = pause/2 + rand.N(pause) // jitter, so that clients do not all come back at once
	r.fails++
	r.ejected.Store(now + int64(pause))
	return r.fails == 1
}

// slowLocked records a call that timed out after nanos, as a lower bound of the latency.
func (r *replica) slowLocked(now, nanos int64) {
	if float64(nanos) > r.estimate(now) {
		r.observeLocked(now, nanos)
	}
}

// readmit ends the ejection after a successful probe.  Only a call proves that the object works
// too, so the count of ejections stays, and the next one is longer.
func (r *replica) readmit(now int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.pinged = now
	r.ejected.Store(0)
}

const (
	// similarCost is the ratio of costs up to which two members count as equally fast.  Equal
	// members always differ by noise: if the cheaper one always won, a single caller would stick to
	// one of them.
	similarCost = 2
	// latencyFloor is added to latencies before they are compared.  A call over loopback takes 30
	// µs, or a hundred times as long when the CPU is busy, which says nothing about the member.
	latencyFloor = 200 * time.Microsecond
)
