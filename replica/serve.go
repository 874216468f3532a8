package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"time"
	"unicode"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// Options set up [Serve]; the zero value is useful.
type Options struct {
	// ServeOptions say where the object is served and what its methods promise.  Declare those
	// [expose.ReadOnly] in Object.Contracts that change nothing: they run on one replica, and many
	// at the same time.  All others run on all replicas, one after the other, and exactly once for
	// Go clients.
	naming.ServeOptions
	// Servant is how callers see the object, as generated code has it (docs/gen.md):
	// BankServant(bank). Nil means by the exported methods.
	Servant *expose.Servant
	// MaxAge lets methods that only read miss changes that are younger than MaxAge.  They
	// answer sooner then, and often without asking the nodes.  Zero means that they see each change
	// that was answered before they were called.
	MaxAge time.Duration
	// SnapshotCalls is after how many calls that change the object the replicas compare their
	// states, and one of them saves a snapshot; zero means 100,000.  They do so after 64 MiB of
	// calls in any case.  Calls wait while Snapshot runs.  A replica that starts runs the calls
	// after the snapshot.
	SnapshotCalls int
	// Primary has one replica work, and the others stand by: for objects that are not
	// deterministic, or whose calls cost much.  The others get the state after each change, so it
	// should be small.  Callers go to the replica that works.  When that dies, they wait until the
	// name server has noticed.  All replicas of an object need the same here.
	Primary bool
	// SaveEvery is how often the others get the state, if there are changes.  Calls are answered
	// sooner then, but what was changed since is lost when the replica that works dies.  Zero means
	// after each change, and before it is answered.  It is not used without Primary.
	SaveEvery time.Duration
	// Logger gets what happens to the replica, and panics of methods; nil means [slog.Default].
	Logger *slog.Logger
}

const (
	defaultSnapshotCalls = 100_000
	snapshotBytes        = 64 << 20
	leaveTimeout         = time.Second
	keepaliveTimeout     = 300 * time.Millisecond // for a node that hangs; another one leads by then
)

// Serve serves a replica of the object with that name until ctx ends.  All replicas of the name
// begin with equal objects and run the same program.  When it returns, the object has the state
// that the replica had last, and nobody else uses it.
//
// The replica takes calls when it has run what the others have.  It is a member of the object group
// name. The error is ErrDisagrees if the replica has left because its state differs from that of
// most others, and [events.ErrOtherCluster] if the nodes were restored from a backup, which may
// lack calls that the replica has run.  Start the program again then: it begins with the state of
// the others.
func Serve(ctx context.Context, name string, object Object, opts Options) (err error) {
	defer func() {
		if errors.Is(err, errGap) {
			err = fmt.Errorf("%w: restore a backup that has them, or stop all replicas and remove the topics %[2]s and %[2]s.snapshots to begin with an empty object",
				err, topicOf(name))
		}
		if err != nil {
			err = fmt.Errorf("replica: serve %q: %w", name, err)
		}
	}()
	servant, err := describe(object, opts.Servant, opts.Object)
	if err != nil {
		return err
	}
	if opts.Nodes, err = findNodes(ctx, opts.ServeOptions); err != nil {
		return err
	}
	logger := cmp.Or(opts.Logger, slog.Default()).With(slog.String("object", name))
	client, err := events.NewClient(opts.Nodes, events.ClientOptions{Proxy: opts.Client.Proxy, FromLeader: true, SameCluster: true, SilenceTimeout: keepaliveTimeout, Logger: logger})
	if err != nil {
		return err
	}
	defer client.Close()
	c := config{maxAge: opts.MaxAge, logger: logger, marks: snapshotThresholds{cmp.Or(opts.SnapshotCalls, defaultSnapshotCalls), snapshotBytes}}
	if c.log, err = openTopic(ctx, client, topicOf(name)); err != nil {
		return err
	}
	if c.snapshots, err = openTopic(ctx, client, topicOf(name)+".snapshots"); err != nil {
		return err
	}
	state := newState(object, mutatingMethods(servant), logger)
	group := naming.JoinOptions{}
	if opts.Group != nil {
		group = *opts.Group
	}
	opts.Group = &group
	var e engine = newMember(state, c)
	if opts.Primary {
		ns, err := naming.NewClient(opts.Nodes, opts.Client)
		if err != nil {
			return err
		}
		defer ns.Close()
		p := newPrimary(state, c)
		p.saveEvery = opts.SaveEvery
		p.isChosen = chosen(ns, name, &opts.ServeOptions)
		group.Primary, e = true, p
	}
	return serve(ctx, name, servant, e, opts.ServeOptions, logger)
}

// serve serves a replica that e runs.
func serve(ctx context.Context, name string, servant *expose.Servant, e engine, opts naming.ServeOptions, logger *slog.Logger) error {
	running, stop := context.WithCancel(context.WithoutCancel(ctx)) // until the calls under way have ended
	defer stop()
	wait := e.start(running)
	serving, withdraw := context.WithCancel(ctx)
	defer withdraw()
	go func() {
		<-e.ended()
		withdraw()
	}()
	err := e.join(serving)
	if err == nil {
		opts.Object = expose.Options{} // front has all of it
		err = naming.Serve(serving, map[string]any{name: front(servant, e)}, opts)
		leaving, cancel := context.WithTimeout(running, leaveTimeout)
		defer cancel()
		if leaveErr := e.leave(leaving); leaveErr != nil {
			logger.Warn("the other replicas do not know that this one has left", slog.Any("error", leaveErr))
		}
	}
	stop()
	switch failed := wait(); {
	case !errors.Is(failed, context.Canceled):
		return failed
	case ctx.Err() != nil && errors.Is(err, ctx.Err()):
		return nil
	}
	return err
}

// chosen returns a function that asks the name server whether the replica is the one of its group
// that gets calls.  It learns the address of the replica by opts.Ready.
func chosen(ns *naming.Client, name string, opts *naming.ServeOptions) func(context.Context) (bool, error) {
	var own atomic.Pointer[python.URI]
	ready := opts.Ready
	opts.Ready = func(uris map[string]python.URI) {
		own.Store(new(uris[name]))
		if ready != nil {
			ready(uris)
		}
	}
	return func(ctx context.Context) (bool, error) {
		g, err := ns.Group(ctx, name)
		uri := own.Load()
		return err == nil && uri != nil && slices.ContainsFunc(g.Members, func(m failover.Member) bool { return m.URI == *uri && !m.Standby }), err
	}
}

// findNodes returns the addresses of the nodes, of which one has answered.
func findNodes(ctx context.Context, opts naming.ServeOptions) ([]string, error) {
	ns, err := naming.Locate(ctx, opts.Nodes, opts.Client)
	if err != nil {
		return nil, err
	}
	defer ns.Close()
	if len(opts.Nodes) > 0 {
		return opts.Nodes, nil
	}
	known, err := ns.Nodes(ctx)
	return addressesOf(known), err
}

// addressesOf leaves out nodes that have just joined, and have not said yet where they are.
func addressesOf(nodes []naming.NodeInfo) (addresses []string) {
	for _, n := range nodes {
		if n.PyroAddress != "" {
			addresses = append(addresses, n.PyroAddress)
		}
	}
	return addresses
}

// topicOf returns the topic with the calls of an object.  Topics do not tell upper case from lower
// case, and names do.
func topicOf(name string) string {
	var topic strings.Builder
	topic.WriteString("replica.")
	for _, r := range name {
		if unicode.IsUpper(r) || r == '^' {
			topic.WriteByte('^')
		}
		topic.WriteRune(r)
	}
	return topic.String()
}
