package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/builds"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/memberstats"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/namerules"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/topicrules"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// Options configure [Serve].  The zero value is useful.
type Options struct {
	// ServeOptions say where the object is served, and the contracts of its methods.  Declare
	// methods that change nothing as [expose.ReadOnly] in Object.Contracts: they run on one
	// replica, and concurrently unless Primary is set.  All others run sequentially on all replicas,
	// exactly once for Go clients.
	// Object.Intercept runs on the replica that was called, before a call is replicated.
	naming.ServeOptions
	// Servant is the generated description of the object (docs/go/calls.md#generate-typed-proxies), such as BankServant(bank).
	// Nil exposes its exported methods.
	Servant *expose.Servant
	// MaxAge allows stale reads: read-only methods may miss changes younger than MaxAge.  They are
	// faster then, and often need no request to the nodes.  Zero means that reads are linearizable.
	MaxAge time.Duration
	// SnapshotCalls is the number of changing calls after which the replicas compare their states,
	// and one of them saves a snapshot.  Zero means 100,000.  They also do so after 64 MiB of
	// calls.  Calls wait while Snapshot runs.  One is also saved when a replica starts or stops.
	SnapshotCalls int
	// Primary selects active/standby mode, for objects that are not deterministic or whose calls
	// are expensive.  One replica runs the calls, and the others receive the state after each
	// change, so it should be small.  When the active replica dies, callers wait until the name
	// server has noticed.  An object that is stored in one mode cannot be served in the other.
	//
	// Without Atomic, a call that leaves a state that cannot be saved undoes its whole batch, whose calls
	// then run again one by one.  In a handover, a call that outlasts ShutdownTimeout by about 6 s is not
	// saved, and runs again at the successor.  The one-way calls that were queued behind it are lost.
	Primary bool
	// Atomic undoes a call that returns an error, panics, or whose result or changes cannot be encoded.
	// It needs Primary.  A retry of that call gets the same error.  Each call then costs a snapshot, and
	// one that is undone also a restore.  Only what a snapshot has is undone, and an error of
	// Object.Intercept undoes nothing.  If Restore fails to undo a call, Serve returns an error.
	//
	// A read-only method that is found to change the state fails, and is undone too.  The replica checks
	// the first eight reads of each method, and later ones for a twentieth of the time that its reads take.
	// It checks none if Snapshot is not deterministic.
	Atomic bool
	// SaveEvery, with Primary, replicates the state asynchronously at this interval.  Calls are
	// faster then, but changes since the last save are lost when the active replica dies.  Zero
	// saves each change before its reply.  With Atomic, a call that fails is still undone at once.
	// Without Atomic, a call whose state cannot be saved is rolled back although it was acknowledged.
	SaveEvery time.Duration
	// Version names the build.  In active mode only replicas of one build serve at a time, and the others wait
	// as standbys.  It has at most 48 bytes, and no spaces.  The default identifies a clean VCS revision with
	// its toolchain, tags and dependencies, or else the executable.  Set it if one version has several
	// executables without a VCS stamp, as for two architectures.  Replicas with one Version must behave alike.
	Version string
	// Logger receives events of the replica, and panics of methods; nil means [slog.Default].
	// It is also the default for Client.Logger.
	Logger *slog.Logger
}

const (
	defaultSnapshotCalls   = 100_000
	snapshotBytes          = 64 << 20
	defaultShutdownTimeout = 10 * time.Second // package naming has the same default
	leaveTimeout           = 3 * time.Second
	keepaliveTimeout       = 300 * time.Millisecond // detects a hung node; a new leader is elected within this time
)

// Serve serves a replica of the named object until ctx ends.  All replicas of the name must start
// with equal objects.  When Serve returns, the object has the replica's last state, and no goroutine
// uses it.
//
// The replica accepts calls once it has caught up with the log.  It is a member of the object group
// name.  The error is [ErrDisagrees] if the replica has left because its state diverged from that
// of the majority, and [events.ErrOtherCluster] if the nodes were restored from a backup, which may
// lack calls that the replica has run.  In both cases restart the program, which resyncs it.
// Serve also fails if the object's topics were removed, if it is stored in the other mode, and if
// Restore does not reproduce a snapshot, see [Object].
//
// # Calls
//
// The context of a call that changes the object is never cancelled, and lacks the values that Object.Intercept
// has added.  A result may share memory with the state.  Calls to different objects are not ordered.
//
// The replicas deduplicate a client's retries until an hour after its last call, and keep up to 64 MiB of results
// for that.  They refuse retries beyond these limits.  A replica needs memory for two copies of its snapshot.
//
// If the nodes' disks are full, a write fails as not executed.  In primary mode its outcome is unknown, and
// reads may fail too.
//
// # The state
//
// Unless the object is an [Object], it must be a pointer, and its state is its JSON.  That has every
// exported field, in spite of omitempty and omitzero.  It also keeps what [encoding/json] would alter:
// nil and empty values, invalid UTF-8, NaN, time zones, and pointers or maps that share a target.
// Slices are saved as copies, and times without their monotonic reading.  A json.RawMessage keeps its
// bytes, and a library's struct such as url.URL is saved by its MarshalBinary, which may normalize it.
//
// Fields with the tag json:"-" are not saved, nor are locks, functions, channels, timers, contexts and
// loggers.  A restore leaves them alone in the structs that the object has from its start.  They become
// zero in slices, in values that a restore creates, and inside a type with its own marshaler.  So in
// slices, in maps and behind pointers that begin as nil, all but locks need that tag.  A restore does
// not rebuild an index in such a field.  So Serve fails if one can point to a struct that is saved in
// a slice or behind a pointer, unless it begins with such structs of its own, as default settings do.
//
// An exported channel needs the tag too, unless its items hold no data, as in a chan struct{}.
// Any other field that would be left out, such as an unexported one, makes Serve fail at once, and so
// does a big.Float.  Give such a type a wrapper with MarshalJSON and UnmarshalJSON, or write Snapshot
// and Restore.  If you add those two later, Restore gets the stored state as plain JSON, without the
// names of time zones and the types of the values in an any.
//
// A state cannot be saved if it has a cycle, a pointer to one of its own fields or elements, a pointer
// to a nil map or slice, or a value that its own unmarshaler rejects.  An any may hold Go's basic types,
// times, Python's built-in values, and slices and maps of those, but no type of the program.  In primary
// mode a call that leaves such a state fails.  In active mode no snapshot is saved while it lasts.
//
// # Deployments
//
// In active mode only one build serves at a time, see [Options].Version.  Replicas of other builds wait
// as standbys, and take over from a snapshot when the last replica of the old build stops.  Serve
// returns [ErrReplaced] when another build has taken over.
//
// In the default JSON, a field that the saved state lacks has the value that it had when Serve was
// called.  In the elements of a map or slice it is zero.
//
// A replica whose build would drop stored values that are not zero stays in the group as unready, and
// does not serve.  That happens if a field was removed or renamed, or has a type that they do not fit.
// A stored zero counts too if its field may have been renamed to one with another initial value.
// Its reason names the setting that accepts the loss, such as
// PCLUSTER_ACCEPT_LOSS=bank:Notes,bank:Accounts.Limit.  Each item has the object's name and the JSON keys
// that lead to a field, without the keys of maps and the indexes of slices.
func Serve(ctx context.Context, name string, object any, opts Options) (err error) {
	defer func() {
		if errors.Is(err, errGap) {
			err = fmt.Errorf("%w: restore a backup that has them, or stop all replicas and remove the topics %[2]s and %[2]s.snapshots to begin with an empty object",
				err, topicOf(name))
		}
		if errors.Is(err, events.ErrUnknownTopic) {
			err = fmt.Errorf("the object was deleted while this replica ran, so restart the program to begin with a new one: %w", err)
		}
		if err != nil {
			err = fmt.Errorf("replica: serve %q: %w", name, err)
		}
	}()
	if opts.Atomic && !opts.Primary {
		return errors.New("the option Atomic needs Primary: in active mode a call that fails keeps its changes")
	}
	stored, err := asObject(object)
	if err != nil {
		return err
	}
	servant, err := describe(object, opts.Servant, opts.Object)
	if err != nil {
		return err
	}
	build, err := nameBuild(opts.Version)
	if err != nil {
		return err
	}
	logger := cmp.Or(opts.Logger, slog.Default()).With(slog.String("object", name))
	if opts.SaveEvery != 0 && !opts.Primary {
		logger.Warn("Options.SaveEvery has no effect without Options.Primary: each change is saved before its reply")
	}
	state := newState(stored, mutatingMethods(servant), logger)
	state.intercept = opts.Object.Intercept
	if state.policy, err = newLossPolicy(name); err != nil {
		return err
	}
	if err := state.checkOmittedFields(); err != nil {
		return err
	}
	stopWatching := watchMemory(ctx, os.DirFS("/"), logger)
	defer stopWatching()
	if opts.Nodes, err = findNodes(ctx, opts.ServeOptions); err != nil {
		return err
	}
	client, err := events.NewClient(opts.Nodes, logOptions(opts.Client.Proxy, logger))
	if err != nil {
		return err
	}
	defer client.Close()
	c := config{build: build, maxAge: opts.MaxAge, logger: logger, marks: snapshotThresholds{cmp.Or(opts.SnapshotCalls, defaultSnapshotCalls), snapshotBytes}}
	if c.log, err = openTopic(ctx, client, topicOf(name)); errors.Is(err, python.PermissionError) {
		return fmt.Errorf("a replica needs the permission register:%s, and no rule may deny it its topics: %w", name, err)
	} else if err != nil {
		return err
	}
	if c.snapshots, err = openTopic(ctx, client, topicOf(name)+topicrules.SnapshotsSuffix); err != nil {
		return err
	}
	if err := checkMode(ctx, c, opts.Primary); err != nil {
		return err
	}
	group := naming.JoinOptions{}
	if opts.Group != nil {
		group = *opts.Group
	}
	opts.Group = &group
	ns, err := naming.NewClient(opts.Nodes, opts.Client)
	if err != nil {
		return err
	}
	defer ns.Close()
	var e engine
	if !opts.Primary {
		if e, err = newActive(state, c, ns, name, &opts.ServeOptions); err != nil {
			return err
		}
	} else {
		p := newPrimary(state, c)
		p.saveEvery, state.isAtomic = opts.SaveEvery, opts.Atomic
		if opts.ShutdownTimeout > 0 {
			p.finishTimeout = opts.ShutdownTimeout
		}
		p.useGroup(ns, name, &opts.ServeOptions)
		group.Primary, e = true, p
		ctx = namerules.WithOwnHandover(ctx)
	}
	opts.Client.Logger = cmp.Or(opts.Client.Logger, opts.Logger)
	ctx = memberstats.WithReplica(builds.WithStanding(ctx, e.standing), e.describe)
	return serve(memberstats.WithSerial(ctx, &state.running), name, servant, e, opts.ServeOptions, logger)
}

// serve serves a replica that e runs.
func serve(ctx context.Context, name string, servant *expose.Servant, e engine, opts naming.ServeOptions, logger *slog.Logger) error {
	running, stop := context.WithCancel(context.WithoutCancel(ctx)) // outlives ctx until the calls in flight have ended
	defer stop()
	wait := e.start(running)
	wanted, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		select {
		case <-e.ended():
		case <-e.yields():
		}
		cancel()
	}()
	err := e.join(wanted)
	if err == nil {
		opts.Object = expose.Options{Intercept: frontInterceptor(opts.Object)} // the servant from front already has the other options
		opts.Daemon.ValidateHandshake = admitting(e, opts.Daemon.ValidateHandshake)
		serving, withdraw := context.WithCancel(running)
		defer withdraw()
		served := make(chan error, 1)
		go func() {
			defer cancel()
			served <- naming.Serve(serving, map[string]any{name: front(servant, e)}, opts)
		}()
		<-wanted.Done()
		finish := func() {
			withdraw()
			err = <-served
		}
		if retireErr := e.retire(running, finish); retireErr != nil {
			logger.Warn("could not hand over to the other replicas", slog.Any("error", retireErr))
		}
	}
	stop()
	switch failed := wait(); {
	case !errors.Is(failed, context.Canceled):
		return failed
	case ctx.Err() != nil && (errors.Is(err, ctx.Err()) || errors.Is(err, context.Canceled)):
		return nil
	}
	select {
	case <-e.yields():
		return errors.Join(ErrReplaced, err)
	default:
		return err
	}
}

// findNodes returns the addresses of the nodes, once one of them has answered.
func findNodes(ctx context.Context, opts naming.ServeOptions) ([]string, error) {
	ns, err := naming.Locate(ctx, opts.Nodes, opts.Client)
	if err != nil {
		return nil, err
	}
	defer ns.Close()
	if len(opts.Nodes) > 0 {
		return opts.Nodes, nil
	}
	return ns.Addresses(), nil
}

// topicOf returns the topic of an object's log.
func topicOf(name string) string { return topicrules.ObjectTopic(name) }
