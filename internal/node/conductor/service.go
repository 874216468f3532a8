package conductor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// pollInterval is the interval for polling a condition that is expected to change soon.
const pollInterval = 5 * time.Millisecond

// Cluster is what a [Service] needs of its node. *cluster.Node implements it.
type Cluster interface {
	LeaderAddress() string
	LocalView() *fsm.View
	View(ctx context.Context) (*fsm.View, error)
	Next(ctx context.Context, revision uint64) (*fsm.View, error)
	Apply(ctx context.Context, c fsm.Command) (fsm.Result, error)
	ReadEvents(ctx context.Context, topic string, from uint64, maxBytes int) ([]fsm.Event, error)
	Lead(ctx context.Context) (term context.Context, until func(context.Context) (time.Time, error), err error)
	Send(ctx context.Context, node string, body []byte) ([]byte, error)
}

// Options configure a [Service].  The zero value is useful.
type Options struct {
	// Proxy configures the connections to members.  Only the fields that [pipeline.Dial] uses
	// apply.  MaxMessageBytes limits a result, and a state may be four times as large, up to 1 GiB.
	Proxy core.ProxyOptions
	// Guard authorizes the administration of objects; nil allows everything.  Calls of the objects
	// are authorized by the caller of [Service.Forward].
	Guard Guard
	// Caller, if not nil, encodes the client of a connection for servers of the Python package.
	Caller func(ctx context.Context) string
	// OwnToken, if not nil, returns the server token by which the node identifies itself to a member that has a guard.
	OwnToken func(member python.URI) string
	// IsUnrestricted, if not nil, reports whether the ACL lets everybody call all methods of an object.  The
	// leader then identifies itself without a grant in [Definition].Callable.
	IsUnrestricted func(object string) bool
	// Logger receives events of the members; nil discards them.
	Logger *slog.Logger
	// PrimaryTimeout is how long a primary may answer neither its call nor a health check before it is
	// replaced.  Zero means [DefaultPrimaryTimeout].
	PrimaryTimeout time.Duration
	// Transfer makes another node the leader.  It is called if only that node reaches the members of
	// an object; nil disables the check.
	Transfer func(ctx context.Context, node string) error
	// Ready returns an error if this node is not fit to become the leader by such a transfer.  It may
	// be nil.
	Ready func(ctx context.Context) error
	// SpreadClients keeps clients from preferring this node while it leads.  Set it if each node limits
	// the rate of a client, which would otherwise lose its allowance at the other nodes.
	SpreadClients bool
}

// DefaultPrimaryTimeout leaves half of the clients' default timeout for the next primary.
const DefaultPrimaryTimeout = 5 * time.Second

// MinPrimaryTimeout is the duration of one failed health check.  A primary timeout is rounded up to
// a multiple of it.
const MinPrimaryTimeout = probeAfter + dialTimeout

// Guard checks permissions.  Package acl implements it, and explains the actions.
type Guard interface {
	// Check returns nil if the caller of ctx may perform the action on the named object.
	Check(ctx context.Context, action, name string) error
	// Allowed returns a filter for lists: the objects on which the caller of ctx may perform the
	// action.  An error means that the ACL is not loaded yet, and is meant for the caller.
	Allowed(ctx context.Context, action string) (func(name string) bool, error)
}

// openGuard allows everything.
type openGuard struct{}

func (openGuard) Check(context.Context, string, string) error { return nil }
func (openGuard) Allowed(context.Context, string) (func(string) bool, error) {
	return func(string) bool { return true }, nil
}

func (openGuard) Who(context.Context) string                       { return "" }
func (openGuard) As(ctx context.Context, _ string) context.Context { return ctx }

// Service accepts calls of replicated objects at one node, and drives their members while the node
// is the leader.  Its methods are safe for concurrent use.
type Service struct {
	maxResult int // size limit of a result; the limit of a state is in opts.Proxy

	opts    Options
	log     *slog.Logger
	started chan struct{} // closed when cluster is set
	cluster Cluster
	chunked chunkedReplies
	relays  relays
	late    sync.WaitGroup // goroutines that may outlive a term
	counted counters
	clients atomic.Int64 // number of open client connections
	yielded time.Time    // when yieldIfCutOff last transferred leadership; only it uses the field

	// retryCtx ends the retries during a shutdown.  All nodes may be stopping, so that there will be
	// no leader to wait for.
	retryCtx    context.Context
	stopRetries context.CancelFunc
	lastContact atomic.Pointer[time.Time] // last contact with a leader; nil until Drain is called

	mu          sync.Mutex                 // guards what follows
	supervisors map[string]*supervisor     // keyed by object name; empty unless this node leads
	watches     map[string]*interfaceWatch // keyed by object name
	handover    *handover                  // nil unless the objects of this term are paused
}

// New returns a service that refuses calls until [Service.Run] is called.
func New(opts Options) *Service {
	retryCtx, stopRetries := context.WithCancel(context.Background())
	if opts.Guard == nil {
		opts.Guard = openGuard{}
	}
	opts.PrimaryTimeout = cmp.Or(opts.PrimaryTimeout, DefaultPrimaryTimeout)
	maxResult := cmp.Or(max(opts.Proxy.MaxMessageBytes, 0), maxMessageBytes)
	opts.Proxy.MaxMessageBytes = stateFactor * min(maxResult, maxMessageBytes/stateFactor)
	return &Service{
		maxResult: maxResult,
		retryCtx:  retryCtx, stopRetries: stopRetries,
		opts: opts, log: cmp.Or(opts.Logger, slog.New(slog.DiscardHandler)), started: make(chan struct{}),
		supervisors: make(map[string]*supervisor), watches: make(map[string]*interfaceWatch),
	}
}

// Run attaches the service to its node, and runs until ctx ends.  Call it only once.
func (s *Service) Run(ctx context.Context, c Cluster) error {
	defer s.late.Wait()
	defer s.stopRetries()
	s.cluster = c
	close(s.started)
	for ctx.Err() == nil {
		term, until, err := c.Lead(ctx)
		if err != nil {
			return err
		}
		inner, cancel := context.WithCancel(term)
		stop := context.AfterFunc(ctx, cancel)
		s.lead(inner, until)
		stop()
		cancel()
	}
	return context.Cause(ctx)
}

// lead runs a supervisor for each object, and a relay for each outbox, until ctx ends.  After a change it
// visits only the affected objects, so idle ones cost nothing.
func (s *Service) lead(ctx context.Context, until func(context.Context) (time.Time, error)) {
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s.mu.Lock()
	s.handover = nil
	s.mu.Unlock()
	if s.opts.Transfer != nil {
		wg.Go(func() { s.yieldIfCutOff(ctx) })
	}
	type supervised struct {
		*supervisor
		text, group string // the topic's settings, and the group that they name
	}
	running := make(map[string]*supervised)
	view := s.cluster.LocalView()
	for earlier := new(fsm.View); ; {
		for topic := range view.ChangedTopics(earlier) {
			s.followOutbox(ctx, &wg, view, topic)
			object, ok := strings.CutPrefix(topic, topicOf(""))
			if !ok {
				continue
			}
			t, defined := view.Topic(topic)
			v := running[object]
			if v != nil && (!defined || v.created != t.Created) {
				v.stop()
				<-v.ended // wait, or a new supervisor would call the same members concurrently
				s.followOutbox(ctx, &wg, view, outboxOf(object, v.created))
				v = nil
				delete(running, object)
				s.register(object, nil)
			}
			if !defined {
				continue
			}
			if v == nil {
				v = &supervised{supervisor: newSupervisor(ctx, s, &t, until)}
				running[object] = v
				s.register(object, v.supervisor)
				wg.Go(v.run)
			}
			if v.text != t.Settings {
				d, _ := definitionIn(&t) // the supervisor reports the error
				v.text, v.group = t.Settings, d.Group
				signal(v.changed)
			}
			signal(v.logChanged)
		}
		for group := range view.ChangedGroups(earlier) {
			for _, v := range running {
				if v.group == group {
					signal(v.changed)
				}
			}
		}
		next, err := s.cluster.Next(ctx, view.Revision())
		if err != nil {
			break
		}
		earlier, view = view, next
	}
	for object, v := range running {
		v.stop()
		s.register(object, nil)
	}
}

func (s *Service) register(object string, c *supervisor) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if c == nil {
		delete(s.supervisors, object)
		return
	}
	s.supervisors[object] = c
}

// supervisorOf returns nil unless this node drives the object.
func (s *Service) supervisorOf(object string) *supervisor {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.supervisors[object]
}

// errNotLeading means that the request must be retried, with another node or after a moment.
var errNotLeading = errors.New("conductor: this node is not the leader")

// errFollower is errNotLeading for a request that no engine has seen.
var errFollower = fmt.Errorf("%w", errNotLeading)

// drainTime is how long calls keep waiting for a leader during a graceful shutdown.
const drainTime = time.Second

// Drain begins a graceful shutdown: calls stop waiting for a leader once there has been none for a
// second.  They still follow a planned change of leader.
func (s *Service) Drain() {
	s.lastContact.Store(new(time.Now()))
	time.AfterFunc(drainTime, s.stopRetries)
}

// noteContact records that a request has reached a leader.
func (s *Service) noteContact() {
	if s.lastContact.Load() != nil {
		s.lastContact.Store(new(time.Now()))
	}
}

// hasGivenUp reports whether this node is stopping, and waits for no leader any more.
func (s *Service) hasGivenUp() bool {
	if s.retryCtx.Err() == nil {
		return false
	}
	last := s.lastContact.Load()
	return last == nil || time.Since(*last) > drainTime
}

func (s *Service) isRunning() bool {
	select {
	case <-s.started:
		return true
	default:
		return false
	}
}

func unknownObject(object string) error {
	return python.NamingError.New("%s is no replicated object", object)
}
