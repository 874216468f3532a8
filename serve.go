package pyrocluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/builds"
	"github.com/pyro-cluster/pyro-cluster/naming"
	"github.com/pyro-cluster/pyro-cluster/replica"
)

// Serve serves an object under a name, until ctx ends or the process gets SIGINT or SIGTERM.  Then it leaves its
// group, gives the calls in flight 20 s, and returns nil.  A second signal ends the process.
//
// Callers see the exported methods of the object under snake_case names.  The object may also be a generated
// servant (docs/go/calls.md#generate-typed-proxies).  Start the program several times: servers with the same name form a group, and clients
// fail over between them.  With [Options].Replicated they are one object, whose state survives them.
//
// The server takes its cluster and credentials from the environment, see the package comment.  It admits only the
// callers that the nodes would admit, and applies the cluster's ACL.  These variables apply too:
//
//   - PYRO_HOST, or else POD_IP, is the address to listen on.  By default it is the interface that leads to the nodes.
//   - PCLUSTER_SERVE_ADVERTISE is the host or host:port that callers get.
//   - PCLUSTER_SERVE_HTTP_PORT is a port for /livez, /readyz and /metrics, which the servers of a process share.
//     /livez also succeeds while a replica loads its state.  /readyz succeeds while the nodes list each server as
//     alive, standbys included.  The metrics include those of Prometheus's default registry.
//   - PCLUSTER_SERVE_CLIENT_CERT=optional also admits clients without a certificate, if the nodes would.
//   - PCLUSTER_SERVE_ACL=false turns the ACL off.
//
// The errors are those of [naming.Serve] and [replica.Serve], such as [replica.ErrReplaced] when another build of the
// program has taken over.
func Serve(ctx context.Context, name string, object any, opts Options) error {
	ctx, stop := untilSignal(ctx)
	defer stop()
	ctx, standing := builds.WatchStanding(ctx)
	all, stopProbes, err := prepare(ctx, name, object, opts, standing)
	if err != nil {
		return unlessStopped(ctx, fmt.Errorf("pyrocluster: serve %q: %w", name, err))
	}
	defer stopProbes()
	if opts.Replicated {
		return unlessStopped(ctx, replica.Serve(ctx, name, object, all))
	}
	if all.Servant != nil {
		object = all.Servant
	}
	all.Client.Logger = cmp.Or(all.Client.Logger, all.Logger)
	return unlessStopped(ctx, naming.Serve(ctx, map[string]any{name: object}, all.ServeOptions))
}

// prepare returns the options of a server, and answers its probes until stopProbes is called.
func prepare(ctx context.Context, name string, object any, opts Options, standing func() builds.Standing,
) (all replica.Options, stopProbes func(), err error) {
	if err := opts.check(object); err != nil {
		return all, nil, err
	}
	env, err := readEnvironment(opts.Nodes)
	if err != nil {
		return all, nil, err
	}
	httpPort, err := env.httpPort()
	if err != nil {
		return all, nil, err
	}
	if all, err = opts.complete(env); err != nil {
		return all, nil, err
	}
	host, err := chooseAddress(ctx, &all.ServeOptions, env)
	if err != nil {
		return all, nil, err
	}
	logger := cmp.Or(all.Logger, slog.Default()).With(slog.String("object", name))
	if all.Ready == nil {
		all.Ready = func(uris map[string]python.URI) { logJoined(logger, uris[name], standing()) }
	}
	if httpPort == 0 {
		return all, func() {}, nil
	}
	stopProbes, err = serveHTTP(ctx, host, httpPort, name, &all.ServeOptions, logger)
	return all, stopProbes, err
}

// logJoined says what a server does now that it is in its group.
func logJoined(logger *slog.Logger, uri python.URI, standing builds.Standing) {
	at := slog.String("uri", uri.String())
	switch {
	case standing.IsBlocked():
		logger.Error("this replica is blocked, and takes no calls", at, slog.String("reason", standing.Obstacle))
	case standing.IsStandby():
		logger.Info("this replica has joined as a standby", at)
	default:
		logger.Info("serving", at)
	}
}

// unlessStopped drops the error of a server that was told to stop while it started.
func unlessStopped(ctx context.Context, err error) error {
	if ctx.Err() != nil && errors.Is(err, context.Canceled) && !errors.Is(err, replica.ErrReplaced) {
		return nil
	}
	return err
}

// repeatWindow is the time in which a repeated signal counts as the first one.  A launcher forwards SIGTERM,
// and systemd also sends it to the whole group of processes.
const repeatWindow = time.Second

// untilSignal returns a context that also ends at SIGINT or SIGTERM.  Later signals have their usual effect.
func untilSignal(ctx context.Context) (_ context.Context, stop func()) {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	ctx, cancel := context.WithCancel(ctx)
	stopped, ended := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(ended)
		select {
		case <-signals:
			cancel()
			time.AfterFunc(repeatWindow, func() { signal.Stop(signals) })
		case <-stopped:
			signal.Stop(signals)
		}
	}()
	return ctx, func() {
		cancel()
		close(stopped)
		<-ended
	}
}
