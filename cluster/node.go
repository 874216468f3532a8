package cluster

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"golang.org/x/sync/errgroup"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/raftext"
	"github.com/pyro-cluster/pyro-cluster/cluster/internal/segments"
	"github.com/pyro-cluster/pyro-cluster/cluster/internal/storage"
	"github.com/pyro-cluster/pyro-cluster/cluster/internal/transport"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/callmeta"
)

// Node is a running node.  Its methods are safe for concurrent use.
//
// It starts and stops its components, and serves its callers.  Each component has one job and gets
// its dependencies passed in; none refers back to the node.
type Node struct {
	opts   Options
	self   peer
	opened time.Time

	isJustRestored bool // read before raft starts, since its first election uses the seed

	disk      *storage.Disk
	data      storage.DirSize
	machine   *machine
	port      *transport.Port
	links     *transport.Pool // carries the cluster's own requests
	messages  *transport.Pool // carries the messages of Send
	copies    *transport.Pool // fetches events that this node lacks
	uplinks   [lanes]uplink   // carry commands to the leader
	transport *raftext.Transport
	raft      *raft.Raft
	compactor *storage.Compactor

	guard        *incarnationGuard
	members      *members
	peers        *peerList
	promises     *promises
	bootstrapper *bootstrapper
	watch        *leaderWatch
	leadership   *leadership
	successor    *successor
	detector     *faultDetector
	forward      *forwarder
	reads        *reader
	numbers      callmeta.Sequencer[string] // idempotency keys for commands that come without a session
	messenger    *messenger
	health       *healthChecker
	gate         *gate
	repairer     *segments.Repairer
	responder    *responder
	proposals    sync.Pool // holds *pooledProposal
	warned       raftext.Warnings

	leaving   atomic.Bool     // set when Shutdown has begun
	ctx       context.Context // ends when the node stops; its cause is why
	cancel    context.CancelCauseFunc
	wg        sync.WaitGroup // tracks all goroutines that end with ctx
	done      chan struct{}
	err       error // set before done is closed
	abandoned error // why parts of the node could not be stopped; set before done is closed
}

// errClosed is the cause when the node was told to stop.
var errClosed = errors.New("closed")

// Open starts a node and returns when it listens; it may not have a leader yet.  Canceling ctx
// aborts Open, but does not stop a node that is open.
func Open(ctx context.Context, opts Options) (*Node, error) {
	if err := opts.check(); err != nil {
		return nil, err
	}
	n := &Node{opts: opts, data: storage.DirSize{Path: opts.DataDir}, done: make(chan struct{}), opened: time.Now()}
	n.proposals.New = newPooledProposal
	n.ctx, n.cancel = context.WithCancelCause(context.WithoutCancel(ctx))
	n.opts.stopping = func() bool { return n.leaving.Load() || n.ctx.Err() != nil }
	if err := n.open(ctx); err != nil {
		n.cancel(err)
		n.releaseAll()
		return nil, err
	}
	return n, nil
}

// open creates the components in dependency order.  Other nodes can connect as soon as the port has
// started; whatever needs raft waits for [members.run].
func (n *Node) open(ctx context.Context) (err error) {
	if n.disk, err = openDisk(&n.opts); err != nil {
		return err
	}
	if n.port, err = transport.Listen(ctx, transport.Config{
		Listen: n.opts.Listen, Advertise: n.opts.Advertise, TLS: n.opts.tls(), Timeout: n.opts.timing.request,
		Logger: n.opts.Logger, Network: n.opts.network, PeerService: n.opts.PeerService, Cut: n.opts.cut,
	}); err != nil {
		return err
	}
	n.isJustRestored = n.disk.IsUnusedSeed()
	dir := n.disk.Dir
	n.self = peer{dir.Identity().ID, n.port.Advertise}
	n.machine = newMachine(n.fail, n.applied)
	n.machine.storeEvents(n.disk.Events)
	n.disk.Events.StoredElsewhere = n.storedElsewhere
	n.links = transport.NewPool(n.port, n.opts.timing.request, errorOf)
	n.links.PingAfter = n.opts.timing.election
	n.messages = transport.NewPool(n.port, n.opts.timing.request, errorOf)
	n.copies = transport.NewPool(n.port, n.opts.timing.request, errorOf)
	n.uplinks = newUplinks(n.port, n.links, n.opts.timing)
	n.members = newMembers(n.port, n.links)
	n.peers = &peerList{
		self: n.self, join: n.opts.Join, dir: dir, members: n.members,
		stored: n.disk.Configuration(), seen: map[string]string{},
	}
	n.watch = &leaderWatch{}
	n.guard = &incarnationGuard{
		self: n.self, last: n.disk.Last, opts: &n.opts, dir: dir, port: n.port,
		view: n.LocalView, fail: n.fail,
	}
	n.promises = &promises{dir: dir, id: n.self.ID, expect: n.opts.Expect, refused: map[string]bool{}}
	n.bootstrapper = &bootstrapper{
		ctx: n.ctx, self: n.self, opts: &n.opts, dir: dir, promises: n.promises, members: n.members,
		peers: n.peers, fail: n.fail, warned: &n.port.Warned,
	}
	n.responder = &responder{opts: &n.opts, view: n.LocalView, members: n.members}
	a := &admission{
		self: n.self, dir: dir, port: n.port, view: n.LocalView,
		members: n.members, guard: n.guard, bootstrapper: n.bootstrapper, peers: n.peers,
	}
	n.machine.state.Observe(func(changes []fsm.Change) {
		n.guard.observe(changes)
		if n.opts.Changes != nil {
			n.opts.Changes(changes)
		}
	})
	n.port.Start(transport.Handler{
		Hello: a.hello, Admit: a.admit, IsMember: a.isMember,
		Verify: n.guard.verify, Refused: n.guard.refused, Serve: n.responder.serve,
	})
	// Both wait for silent addresses, so they run side by side.
	checks, checking := errgroup.WithContext(n.ctx)
	checks.Go(func() error { return n.checkFirstStart(checking) })
	checks.Go(func() error { return n.guard.introduce(checking, n.peers, n.links) })
	if err := checks.Wait(); err != nil {
		return err
	}
	if err := n.startRaft(); err != nil {
		return fmt.Errorf("cluster: start raft: %w", err)
	}
	n.start()
	return nil
}

// openDisk opens the data directory.  From then on the logger of opts names the node.
func openDisk(opts *Options) (*storage.Disk, error) {
	d, err := storage.Open(storage.Config{
		Path: opts.DataDir, Kind: storage.Kind(opts.LogStore), Wrap: opts.disk, Logger: opts.Logger,
		RaftLogger: func(l *slog.Logger) hclog.Logger { return raftext.NewLogger(l, opts.stopping) },
		LogWritten: opts.Observer.LogWritten, SnapshotWritten: opts.Observer.Snapshot,
	})
	if err == nil {
		opts.Logger = opts.Logger.With("node", d.Dir.Identity().ID)
	}
	return d, err
}

// startRaft starts raft and the components that need it.  Some disk errors cause a panic in raft,
// which becomes an error here.
func (n *Node) startRaft() (err error) {
	defer func() {
		if r := recover(); r != nil {
			err = fmt.Errorf("%v", r)
		}
	}()
	if n.promises.empty, err = n.disk.IsEmpty(); err != nil {
		return err
	}
	n.leadership = &leadership{dir: n.disk.Dir}
	n.transport = raftext.New(n.ctx, raftext.Config{
		Stream: n.port, Stable: n.disk.Log, Writes: &n.disk.Log.Background,
		Logger: raftext.NewLogger(n.opts.Logger, n.opts.stopping),

		RequestTimeout:   n.opts.timing.request,
		ElectionTimeout:  n.opts.timing.election,
		HeartbeatTimeout: n.opts.timing.heartbeat(),
		LeaderLease:      n.opts.timing.leaderLease(),

		CurrentAddress:    n.members.currentAddress,
		ConfiguredAddress: n.members.addressOf,
		MaybePromoted:     n.members.maybePromoted,
		Leads:             n.leadership.leads,
		Commit:            n.members.commit,
		Snapshot:          n.disk.Snapshots.EndEntry,
		Covers:            n.disk.Snapshots.Covers,
		Durable:           n.guard.roster.noteDurable,
	})
	n.port.Go(func() { n.transport.Serve(n.port.Context(), n.transport.NetworkTransport.Consumer()) })
	n.disk.Snapshots.Fail = n.fail
	n.disk.Log.Stored = n.transport.End.Set
	n.disk.Log.Overlaps = n.members.leadsVoters
	led := make(chan bool, 16) // raft blocks while this is full
	n.raft, err = raft.NewRaft(n.opts.newRaftConfig(n.self.ID, led),
		n.machine, n.disk.Log, n.transport.Stable, n.disk.Snapshots, n.transport)
	if cause := context.Cause(n.ctx); errors.Is(cause, ErrNewerVersion) {
		err = cause // raft has tried older snapshots, or says only that it found none
	} else if err == nil {
		err = n.machine.failed
	}
	if err != nil {
		return err
	}
	n.connect()
	n.members.run(n.raft)
	n.disk.Log.OnFailure(n.fail)
	n.compactor = storage.NewCompactor(n.raft, &n.disk.Log.Meter, func() storage.LatestSnapshot {
		return storage.LatestSnapshot{Index: n.disk.Snapshots.End().Index, StateBytes: n.machine.stateBytes.Load(), EventBytes: n.machine.eventBytes()}
	}, n.opts.Logger)
	n.wg.Go(func() { n.compactor.Run(n.ctx) })
	n.wg.Go(func() { n.leadership.run(n.ctx, led, n.transport.End.Wake) })
	n.wg.Go(func() { n.leadership.watchFirstEntry(n.ctx) })
	n.wg.Go(func() { n.watch.follow(n.ctx, n.raft) })
	n.wg.Go(func() { n.detector.run(n.ctx) })
	return nil
}

// connect creates the components that need raft.  It must run before [members.run] lets requests of
// other nodes through, since it sets their handlers.
func (n *Node) connect() {
	n.gate = &gate{ctx: n.ctx, self: n.self.ID, opts: &n.opts, members: n.members, view: n.LocalView}
	n.leadership.config = termConfig{
		id: n.self.ID, opts: &n.opts, raft: n.raft, members: n.members, watch: n.watch,
		view: n.LocalView, writing: &n.disk.Log.Writing, applying: &n.machine.applying, followers: &n.transport.Followers,
		gate:          n.gate,
		storesEvents:  n.storesEvents,
		lacksNoEvents: n.lacksNoEvents,
	}
	n.successor = &successor{
		self: n.self.ID, raft: n.raft, transport: n.transport, members: n.members,
		opened: n.opened,
	}
	n.detector = &faultDetector{
		self: n.self.ID, raft: n.raft, transport: n.transport, members: n.members, watch: n.watch,
		timing: n.opts.timing, log: n.opts.Logger, missed: make(chan peer, 1), unfit: n.leadership.config.unfit,
	}
	n.forward = &forwarder{
		ctx: n.ctx, self: n.self.ID, timing: n.opts.timing, members: n.members,
		watch: n.watch, leadership: n.leadership, uplinks: n.uplinks,
	}
	n.reads = newReader(n.ctx, n.forward, n.machine)
	n.messenger = &messenger{
		dir: n.disk.Dir, view: n.LocalView, members: n.members,
		links: n.messages, receive: n.opts.Message,
	}
	n.health = &healthChecker{
		id: n.self.ID, store: LogStore(n.disk.Log.Kind), ready: n.opts.Ready, watch: n.watch, machine: n.machine, members: n.members,
	}
	if n.health.ready == nil {
		n.health.ready = n.Ready
	}
	n.repairer = newRepairer(n)
	n.responder.handlers = n.handlers()
}

// handlers returns the handlers for requests of other nodes.  A node that does not lead refuses
// requests for the leader, and the sender finds the leader itself.
func (n *Node) handlers() map[transport.RequestKind]requestHandler {
	e := n.joinDiagnostics()
	return map[transport.RequestKind]requestHandler{
		requestTerm: func(_ context.Context, _ *transport.Hello, body []byte) ([]byte, error) {
			return handleTerm(n.transport.Lease, n.raft, body)
		},
		requestStatus: func(context.Context, *transport.Hello, []byte) ([]byte, error) { return n.status(), nil },
		requestAnnounce: func(_ context.Context, from *transport.Hello, body []byte) ([]byte, error) {
			p, err := parsePeer(body)
			isMember := from.Cluster != "" && from.Cluster == n.disk.Dir.Identity().Cluster
			if err == nil && isMember && p.ID == from.ID {
				n.members.learn(p)
			}
			return n.status(), err
		},
		requestHealth: func(ctx context.Context, _ *transport.Hello, _ []byte) ([]byte, error) {
			return n.health.handleHealth(ctx), nil
		},
		requestReach: func(ctx context.Context, from *transport.Hello, _ []byte) ([]byte, error) {
			return e.handleReach(ctx, from), nil
		},
		requestMessage:  n.messenger.handle,
		requestEvents:   n.handleEvents,
		requestWanted:   n.handleWanted,
		requestStored:   n.confirming(n.storesEvents),
		requestComplete: n.confirming(n.lacksNoEvents),
		requestBorrow:   n.handleBorrow,
		requestClock:    n.handleClock,
		requestFormat:   n.handleFormat,

		requestPromise: func(_ context.Context, _ *transport.Hello, body []byte) ([]byte, error) {
			return nil, n.promises.handlePromise(body)
		},
		requestRefuse: func(_ context.Context, _ *transport.Hello, body []byte) ([]byte, error) {
			return n.promises.handleRefuse(body)
		},
		requestJoin: func(ctx context.Context, from *transport.Hello, body []byte) ([]byte, error) {
			return nil, n.forward.handleJoin(ctx, from, body)
		},

		requestApply: func(ctx context.Context, _ *transport.Hello, body []byte) ([]byte, error) {
			return n.leadership.handleApply(ctx, body)
		},
		requestReadIndex: func(ctx context.Context, _ *transport.Hello, body []byte) ([]byte, error) {
			return n.leadership.handleReadIndex(ctx, voucher{}, body)
		},
		requestRenew: func(ctx context.Context, _ *transport.Hello, body []byte) ([]byte, error) {
			return n.leadership.handleRenew(ctx, voucher{}, body)
		},
		requestTimeLeft: func(ctx context.Context, _ *transport.Hello, body []byte) ([]byte, error) {
			return n.leadership.handleTimeLeft(ctx, body)
		},
		requestVouched: func(ctx context.Context, from *transport.Hello, body []byte) ([]byte, error) {
			return n.leadership.handleVouched(ctx, from, body)
		},
		requestRemove: func(ctx context.Context, _ *transport.Hello, body []byte) ([]byte, error) {
			return nil, n.leadership.handleNamed(ctx, body, (*term).remove)
		},
		requestTransfer: func(ctx context.Context, _ *transport.Hello, body []byte) ([]byte, error) {
			return nil, n.leadership.handleNamed(ctx, body, (*term).transfer)
		},
		requestProgress: func(context.Context, *transport.Hello, []byte) ([]byte, error) {
			return n.successor.progress().append(nil), n.leadership.config.stall() // a stalled node is no successor
		},
		requestLead: func(ctx context.Context, from *transport.Hello, body []byte) ([]byte, error) {
			return nil, n.successor.handleLead(ctx, from, body)
		},
		requestMissing: func(ctx context.Context, _ *transport.Hello, body []byte) ([]byte, error) {
			return n.detector.handleMissing(ctx, body)
		},
	}
}

func (n *Node) joinDiagnostics() *joinDiagnostics {
	return &joinDiagnostics{
		ctx: n.ctx, self: n.self, opts: &n.opts, dir: n.disk.Dir, port: n.port,
		members: n.members, peers: n.peers, watch: n.watch, failure: n.bootstrapper.failure.Load,
	}
}

// status returns this node's encoded [status].
func (n *Node) status() []byte {
	id := n.disk.Dir.Identity()
	s := status{
		peer: n.self, cluster: id.Cluster, fresh: n.promises.free(&id), round: id.Round,
		expect: uint64(n.opts.Expect), term: n.raft.CurrentTerm(), lastIndex: n.raft.LastIndex(),
		applied: n.machine.index(), leader: n.watch.current(),
	}
	if id.Promise != nil && !id.Promise.Abandoned {
		s.promise, s.bound = id.Promise.Cluster, id.Promise.Bound
	}
	return s.append(nil)
}

// start starts the node's background goroutines.
func (n *Node) start() {
	id := n.disk.Dir.Identity()
	if id.Cluster != "" || !n.promises.empty {
		if n.opts.Expect > 0 {
			n.opts.Logger.Info("cluster: expect is ignored, since the data directory belongs to a cluster already",
				"cluster", id.Cluster)
		}
	} else {
		n.wg.Go(n.bootstrapper.run)
	}
	a := &announcer{
		self: fsm.Node{
			ID: n.self.ID, Name: n.opts.Name, Version: n.opts.Version, PyroAddress: n.opts.PyroAddress,
			RaftAddress: n.self.Address, HTTPAddress: n.opts.HTTPAddress,
		},
		opts: &n.opts, dir: n.disk.Dir, members: n.members, peers: n.peers, watch: n.watch,
		guard: n.guard, registry: n, fail: n.fail,
	}
	n.wg.Go(func() { a.stayKnown(n.ctx) })
	n.wg.Go(func() { a.publish(n.ctx) })
	n.wg.Go(n.joinDiagnostics().run)
	n.wg.Go(func() { n.gate.watch(n.reads.catchUp) })
	n.wg.Go(func() { n.repairer.Run(n.ctx) })
	n.wg.Go(func() { n.repairer.Sweep(n.ctx) })
	n.wg.Go(func() {
		if err := n.disk.Events.KeepSettling(n.ctx); err != nil {
			n.fail(err)
		}
	})
	disk := func() (int64, int64, error) { return n.opts.space(n.opts.DataDir) }
	n.wg.Go(func() { storage.WatchSpace(n.ctx, n.opts.Logger, disk) })
	r := diskAlarm{
		ID: n.self.ID, View: n.LocalView, Apply: n.Apply, Space: disk, Growth: n.diskGrowth, Grown: n.disk.Events.Grown, Log: n.opts.Logger,
	}
	n.wg.Go(func() { r.Run(n.ctx) })
	go n.supervise() // Close waits for it
}

// fail stops the node because of err.  It does not wait.
func (n *Node) fail(err error) {
	if n.ctx.Err() == nil {
		n.opts.Logger.Error("cluster: node stops", "err", err)
	}
	if errors.Is(err, ErrRemoved) {
		// The node's own log and its peers race to tell it, and each has its own words.
		err = fmt.Errorf("%w: %s", ErrRemoved, n.self.ID)
	}
	n.cancel(err)
}

// supervise stops the node when its context ends.  It does not wait for a disk that hangs: the
// node then leaves the network, and keeps the lock of its directory until the disk answers.
func (n *Node) supervise() {
	<-n.ctx.Done()
	released := make(chan struct{})
	go func() {
		defer close(released)
		n.releaseAll()
	}()
	n.abandoned = n.leadership.config.awaitRelease(released)
	if n.abandoned != nil {
		n.port.Close()
	}
	if err := context.Cause(n.ctx); err != errClosed {
		n.err = err
	}
	close(n.done)
}

// releaseAll stops each component before its dependencies.  The node's context must have ended.
func (n *Node) releaseAll() {
	// Proposals must complete while raft still runs: at shutdown raft drops entries that are
	// committed but not applied, and their callers would hang.  They complete at the latest when the
	// leader loses its quorum and steps down.
	n.wg.Wait()
	if n.reads != nil {
		n.reads.asks.Wait()
		n.reads.leaseAsks.Wait()
	}
	if n.port != nil {
		n.port.Close()
		n.links.Close()
		n.messages.Close()
		n.copies.Close()
		n.uplinks[eventLane].links.Close()
		n.uplinks[bulkLane].links.Close()
		n.port.Wait()
	}
	if n.raft != nil {
		if err := n.raft.Shutdown().Error(); err != nil {
			n.opts.Logger.Warn("cluster: stop raft", "err", err)
		}
	}
	if n.compactor != nil {
		n.compactor.Wait()
	}
	if n.transport != nil {
		n.transport.CloseStreams()
		n.transport.Close()
	}
	if n.disk != nil {
		n.disk.Close()
	}
}

// applied is the state machine's callback for each new state.
func (n *Node) applied(v *fsm.View) {
	dir := n.disk.Dir
	if id := v.ClusterID(); id != "" && dir.Identity().Cluster == "" {
		if err := dir.Update(func(i *storage.Identity) error {
			i.Cluster, i.Promise = id, nil
			return nil
		}); err != nil {
			n.fail(err)
		}
		n.opts.Logger.Info("cluster: this node is a member", "cluster", id)
	}
	if self, ok := v.Node(n.self.ID); ok && self.Removed {
		n.fail(ErrRemoved)
	}
	if err := n.disk.Events.Spare(sparesDisk(v, n.self.ID)); err != nil {
		n.fail(err)
	}
}

// ID returns the node's id, which was generated with its data directory.
func (n *Node) ID() string { return n.self.ID }

// ClusterID returns the id of this node's cluster, or "" if it is in none yet.  Unlike that of a view,
// it is known before the log has been replayed.
func (n *Node) ClusterID() string { return n.disk.Dir.Identity().Cluster }

// IsJustRestored reports whether this is the node's first start since [Restore] or [Recover] made its data directory.
func (n *Node) IsJustRestored() bool { return n.isJustRestored }

// Address returns the address at which other nodes reach this one.
func (n *Node) Address() string { return n.self.Address }

// IsLeader reports whether this node leads and has applied all that earlier leaders committed.
// Another node may have taken over since: only what goes through the log is safe.
func (n *Node) IsLeader() bool { return n.leadership.isLeader() }

// Done returns a channel that is closed when the node has stopped, for whatever reason.  [Node.Err]
// then says why.
func (n *Node) Done() <-chan struct{} { return n.done }

// Err returns why the node stopped: [ErrDamaged], [ErrRemoved], [ErrWrongCluster], [ErrDuplicate],
// [ErrNameTaken], [ErrDiverged] or an error of the disk.  It returns nil after Shutdown or Close,
// and as long as Done is not closed.
func (n *Node) Err() error {
	select {
	case <-n.done:
		return n.err
	default:
		return nil
	}
}

// Close stops the node at once, and returns when everything has stopped.  If the node's disk hangs,
// Close returns an error instead.  The node has then left the network, and its data directory stays
// locked until the disk answers or the process ends.
func (n *Node) Close() error {
	n.cancel(errClosed)
	<-n.done
	return n.abandoned
}

// Shutdown stops the node gracefully: if it leads, it transfers leadership first.  When ctx ends it
// stops the node at once.
func (n *Node) Shutdown(ctx context.Context) error {
	n.leaving.Store(true)
	n.StepDown(ctx)
	return n.Close()
}

// StepDown is the first half of [Node.Shutdown]: a leader tries for a few election timeouts to hand
// over to another voter, and logs a failure.  Unlike [Node.TransferLeadership], it never deposes
// another node, and does not wait for a quorum.
func (n *Node) StepDown(ctx context.Context) {
	t, err := n.leadership.term()
	if err != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, 4*n.opts.timing.election)
	defer cancel()
	switch err := t.transfer(ctx, ""); {
	case err == nil:
		// The next leader takes no writes before its first entry is committed.  This node has
		// the whole log, so it helps with that.  It goes on whether or not that works.
		helping, cancel := context.WithTimeout(ctx, n.opts.timing.election/4)
		defer cancel()
		_ = n.reads.catchUp(helping)
	case !errors.Is(err, errAlone):
		n.opts.Logger.Warn("cluster: leadership transfer failed", "err", err)
	}
}

// Apply implements nameserver.Store.  It runs a command at most once, wherever the leader is and even
// across a change of leader, and returns the result when a quorum has it on disk.  It retries until
// ctx ends, or for 10 s if ctx has no deadline.  It may check ctx only after 50 ms, so a command
// whose ctx has ended by then may still run.  A command without a session (its idempotency key)
// gets one from this node.  Events and large commands wait while too many of their bytes are in
// flight, and other commands pass them.
//
// The error is [ErrNoLeader] or [ErrStopped] if the command certainly did not run, and
// [ErrUnknownOutcome] if it may have run, each with ctx's cause.  Any other error comes from
// Prepare or says what is wrong with the command, which did not run.
func (n *Node) Apply(ctx context.Context, c fsm.Command) (fsm.Result, error) {
	if c.Session == "" {
		var end func()
		c.Session, c.Sequence, c.Floor, end = n.numbers.Next(n.newSession)
		defer end()
	}
	d := n.proposals.Get().(*pooledProposal)
	d.commands[0] = c // a command is large, so it is passed by pointer from here on
	command := d.commands[:]
	size, err := fsm.EntrySize(command)
	if err != nil {
		return fsm.Result{}, err
	}
	if need := c.Kind.Format(); need > *n.opts.minFormat && need > n.LocalView().Format() {
		return fsm.Result{Code: fsm.FormatNeeded}, nil // a leader of the last release could not read it
	}
	most := maxCommandBytes
	if hasEvents(c.Kind) {
		most = maxEventsBytes
	}
	if size > most {
		return fsm.Result{}, fmt.Errorf("cluster: command of %d bytes: want at most %d", size, most)
	}
	if hasEvents(c.Kind) {
		if result, answered, err := n.answerWhileFull(ctx, &command[0]); answered || err != nil {
			return result, err
		}
	}
	leading, err := n.leadership.term()
	if err != nil {
		d.free(&n.proposals)
		return n.forward.apply(ctx, new(c), size, nil)
	}
	result, done, p := leading.batcher.begin(d, size)
	if done {
		d.free(&n.proposals)
		return result, nil
	}
	// Slow path.  d does not return to the pool, since the batcher may still refer to it.
	return n.forward.apply(ctx, &command[0], size, p)
}

func (n *Node) newSession() string { return n.self.ID + "/" + rand.Text()[:13] }

// Ready is the readiness check.  It returns nil if a leader is known, this node is a voter, and it
// has applied what the leader had committed at the time of the call.  It does not wait for a
// leader.  Below [fsm.MinFormat] the error is [ErrOldFormat].
//
// A leader that cannot commit writes is not ready either, so that operators look at it and rolling
// upgrades stop there.  Its followers stay ready: they serve reads, and no other node would accept
// the writes.
func (n *Node) Ready(ctx context.Context) error {
	ctx, cancel := n.forward.bounded(ctx)
	defer cancel()
	ctx, cancelAttempt := context.WithTimeout(ctx, n.opts.timing.request)
	defer cancelAttempt()
	if err := n.leadership.config.applyStall(); err != nil {
		return err
	}
	if n.watch.current().ID == "" {
		return ErrNoLeader
	}
	if err := n.reads.catchUp(ctx); err != nil {
		return fmt.Errorf("%w: %w", ErrNoLeader, err)
	}
	if !n.gate.isOpen() {
		return n.gate.refusal()
	}
	if t, err := n.leadership.term(); err == nil {
		if err := t.takesWrites(ctx); err != nil {
			return err
		}
	}
	if s, ok := n.members.server(n.self.ID); ok && s.Suffrage == raft.Voter {
		return nil
	}
	return errors.New("cluster: this node has no vote yet")
}
