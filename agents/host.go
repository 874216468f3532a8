package agents

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os/exec"
	"runtime"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/agents/internal/sandbox"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// Options configure a [Host].  All fields but Signers are useful when zero.
type Options struct {
	// Signers are the keys whose modules the host accepts.  Memory, Time and Calls limit each
	// visit.  Running, Visits and PerSigner limit the agents of one signer together.
	Signers Signers
	// May restricts the permissions of all agents at this host, such as "call:stock.*".  Nil allows
	// every call that their signers allow.  Agents can never call the services of nodes, whose
	// names begin with "Pyro.".
	May []string
	// TTL is the TTL of the host's lease: how long after its death other hosts take over its
	// agents.  Zero means 5 s.
	TTL time.Duration
	// Memory is the memory limit of a running agent, in bytes; zero means 64 MiB.  It does not
	// cover the agent's stack, which can take up to 100 MB, or compilation.
	Memory int
	// Time is how long an agent may compute in one visit; waiting for replies does not count.  Zero
	// means 10 s.  It may sleep for 60 times as long.
	Time time.Duration
	// Calls is how many calls an agent may make in one visit; zero means 1,000.
	Calls int
	// Message bounds a state, the arguments of a call and a result, in bytes; zero means 4 MiB.
	Message int
	// Running is how many agents run concurrently; the others wait.  One signer gets at most half
	// of the slots.  Zero means eight for each processor.
	Running int
	// Visits is the rate limit of a signer's agents, in visits per second; zero means 200.  Each
	// visit ends with a write to the name server.  Saving the state during a visit counts as
	// another visit.
	Visits int
	// PerSigner limits the agents of one signer at this host: at the limit, send is refused.  Zero
	// means 1,000.
	PerSigner int
	// Keep is the retention of the state of an agent that has ended; zero means a day.
	Keep time.Duration
	// Sweep is the interval of the garbage collection of unused modules and states.  Zero means ten
	// minutes.
	Sweep time.Duration
	// Calling are the options for the calls that agents make.
	Calling failover.Options
	// Runner returns a command that calls [RunAgents] with a socket.  Agents then run in that
	// process.  On Linux, those that compute for long drop to idle priority.  With nil they run in
	// this process, where an agent gets as much CPU as any of your goroutines, and nothing can stop
	// a compilation that takes too long.
	Runner func(ctx context.Context, socket string) *exec.Cmd
	// CacheDir is the directory for compiled modules when Runner is nil.
	CacheDir string
	Logger   *slog.Logger // nil discards
}

func (o *Options) setDefaults() {
	o.TTL = cmp.Or(o.TTL, 5*time.Second)
	o.Memory = cmp.Or(o.Memory, 64<<20)
	o.Time = min(cmp.Or(o.Time, 10*time.Second), 365*24*time.Hour) // the cap keeps multiples of it from overflowing
	o.Calls = min(cmp.Or(o.Calls, 1000), maxCalls)
	o.Message = cmp.Or(o.Message, 4<<20)
	o.Running = cmp.Or(o.Running, 8*runtime.GOMAXPROCS(0))
	o.Visits = cmp.Or(o.Visits, 200)
	o.PerSigner = cmp.Or(o.PerSigner, 1000)
	o.Keep = cmp.Or(o.Keep, 24*time.Hour)
	o.Sweep = cmp.Or(o.Sweep, 10*time.Minute)
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
}

// Host runs agents.  It is safe for concurrent use.
type Host struct {
	name      string
	names     *naming.Client
	topics    *events.Client
	opts      Options
	runner    sandbox.Runner
	proxyPool proxyPool
	queue     *queue

	mu        sync.Mutex // guards what follows
	grants    map[hash]*grant
	stored    map[hash]storedCode
	leaseTerm *leaseTerm // nil while the host has no lease
}

// storedCode is a module that this host has stored.
type storedCode struct {
	at   blob
	used time.Time
}

// NewHost returns a host with the given name.  names and topics are clients of the cluster, which
// the caller closes.  Close the host after Run has returned.
func NewHost(name string, names *naming.Client, topics *events.Client, opts Options) (*Host, error) {
	opts.setDefaults()
	if opts.May == nil {
		opts.May = []string{"call:*"}
	}
	err := permissions(opts.May).check()
	if err != nil {
		return nil, err
	}
	h := &Host{
		name: name, names: names, topics: topics, opts: opts, queue: newQueue(opts.Running, opts.Visits),
		proxyPool: proxyPool{names: names, opts: opts.Calling, open: make(map[proxyKey]*pooledProxy)},
		grants:    make(map[hash]*grant), stored: make(map[hash]storedCode),
	}
	if opts.Runner != nil {
		h.runner = sandbox.NewProcess(opts.Runner, opts.Logger)
	} else {
		h.runner, err = sandbox.New(context.Background(), opts.CacheDir)
	}
	if err != nil {
		return nil, fmt.Errorf("agents: %w", err)
	}
	return h, nil
}

// Close releases the host's runner and proxies.
func (h *Host) Close() error { return errors.Join(h.runner.Close(), h.proxyPool.close()) }

// maxCachedModules bounds the caches of verified signatures and of stored modules.
const maxCachedModules = 10_000

// granted verifies the signature of an agent's module, and returns its permissions.
func (h *Host) granted(ctx context.Context, r *record) (*grant, error) {
	h.mu.Lock()
	g := h.grants[r.Module]
	h.mu.Unlock()
	if g != nil {
		return g, g.check(r)
	}
	code, err := load(ctx, h.topics, codeTopic, r.Code)
	if err != nil {
		return nil, err
	}
	if hashOf(code) != r.Module {
		return nil, &sandbox.Stop{Reason: "its module was changed"}
	}
	if g, err = h.opts.Signers.open(code); err != nil {
		return nil, &sandbox.Stop{Reason: err.Error()}
	}
	h.cacheGrant(r.Module, g)
	return g, g.check(r)
}

func (h *Host) cacheGrant(module hash, g *grant) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.grants) >= maxCachedModules {
		clear(h.grants) // evicted grants are verified again on demand
	}
	h.grants[module] = g
}

// storeCode stores a module, unless it was stored a moment ago.
func (h *Host) storeCode(ctx context.Context, module hash, code []byte) (blob, error) {
	h.mu.Lock()
	known := h.stored[module]
	h.mu.Unlock()
	if time.Since(known.used) < h.opts.Sweep/2 { // too recently used for sweep to have removed it
		return known.at, nil
	}
	now := time.Now()
	at, err := store(ctx, h.topics, codeTopic, code)
	if err != nil {
		return nil, err
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.stored) >= maxCachedModules {
		clear(h.stored)
	}
	h.stored[module] = storedCode{at, now}
	return at, nil
}

// errNameTaken means that another program holds the host's name.
var errNameTaken = errors.New("another program is the host of this name, or was until a moment ago")

// Run registers uri, the address of the host's object, under the host's name, and runs agents until
// ctx ends.  It waits while another program holds the name.
func (h *Host) Run(ctx context.Context, uri python.URI) error {
	for _, topic := range []string{codeTopic, stateTopic} {
		if err := h.topics.CreateTopic(ctx, topic, events.TopicOptions{}); err != nil {
			return fmt.Errorf("agents: create the topic %s: %w", topic, err)
		}
	}
	waits := false
	for {
		err := h.runLeaseTerm(ctx, uri)
		if ctx.Err() != nil {
			return nil
		}
		if isTaken := errors.Is(err, errNameTaken); !isTaken || !waits {
			h.opts.Logger.Warn("the host has lost its name, and registers it again", slog.String("host", h.name), slog.Any("error", err))
			waits = isTaken
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(registerDelay):
		}
	}
}

// registerDelay is the delay between attempts to register the host's name.
const registerDelay = 200 * time.Millisecond

// RunAgents runs agents for a [Host] in another process ([Options].Runner), until stdin is closed.
// It caches compiled modules in cacheDir, unless that is empty.
var RunAgents = sandbox.Serve
