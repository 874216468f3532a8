package simulation

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/host"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/chanlock"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e/workload"
	"github.com/pyro-cluster/pyro-cluster/replica"
)

// slowShared is an object of which some calls take long.
type slowShared struct {
	*workload.Shared
	build string          `json:"-"`
	runs  func(id string) `json:"-"` // is told of each call that changes the object
}

func (s slowShared) Add(id string, n int) int {
	s.runs(id)
	time.Sleep(serviceTime(id, 8))
	return s.Shared.Add(id, n)
}

func (s slowShared) Swap(id, value string) string {
	s.runs(id)
	return s.Shared.Swap(id, value)
}

// Move has another answer in each build, so replicas of two builds would disagree.
func (s slowShared) Move(id string, from, to, amount int) error {
	s.runs(id)
	if err := s.Shared.Move(id, from, to, amount); err != nil {
		return python.ValueError.New("build %s: %v", s.build, err)
	}
	return nil
}

// goReplica is a program with replica.Serve.
type goReplica struct {
	w        *testbed
	name, ip string
	object   *goObject

	mu    chanlock.Mutex // guards what follows
	opts  replica.Options
	end   func(gracefully bool) // nil while it is down
	holds int                   // faults that keep it down
}

// startGoReplicas starts three replicas of an object, and its callers.
func (w *testbed) startGoReplicas(name string, opts replica.Options) {
	w.serveGoReplicas(name, opts)
	w.clients.StartCalls(name, 3)
}

// serveGoReplicas starts the replicas alone.
func (w *testbed) serveGoReplicas(name string, opts replica.Options) {
	opts.Version = buildNames[0]
	object := new(goObject)
	for range 3 {
		r := &goReplica{w: w, name: name, ip: fmt.Sprint("127.0.4.", len(w.replicas)+1), object: object, opts: opts}
		w.replicas = append(w.replicas, r)
		r.stop(false)()
	}
	ctx, cancel := context.WithTimeout(w.t.Context(), recoveryTimeout)
	defer cancel()
	w.must("no replica joins", retry(ctx, func(ctx context.Context) error {
		_, err := w.admin.Group(ctx, name)
		return err
	}))
}

func (r *goReplica) startLocked() {
	sockets, opts := r.w.net.Start(r.ip), r.opts
	opts.Logger = r.w.log.With("replica", r.ip)
	opts.Address, opts.Nodes = fmt.Sprint(r.ip, ":", pyroPort), r.w.config.Nodes
	opts.Client.Proxy.Dial = sockets.Dial
	opts.Object.Names = make(map[string]string)
	for method := range reflect.TypeFor[*workload.Shared]().Methods() { // those of another package are hidden by default
		if method.Name != "Snapshot" && method.Name != "Restore" {
			opts.Object.Names[method.Name] = strings.ToLower(method.Name)
		}
	}
	opts.Object.Contracts = map[string]expose.Contract{"count": expose.ReadOnly, "read": expose.ReadOnly, "balances": expose.ReadOnly}
	ctx, cancel := context.WithCancel(host.With(context.Background(), &host.Simulated{Listen: sockets.Listen}))
	ended := make(chan struct{})
	r.w.running.Go(func() {
		defer close(ended)
		for again := true; again; again = deadline.Sleep(ctx, time.Second) { // it cannot start while the nodes are down
			var served atomic.Bool
			opts.Ready = func(map[string]python.URI) { served.Store(true) }
			runs := func(id string) { r.checkRun(id, opts) }
			err := replica.Serve(ctx, r.name, slowShared{workload.NewShared(), opts.Version, runs}, opts)
			opts.Logger.Info("replica ended", "err", err)
			isReplaced := errors.Is(err, replica.ErrReplaced) && r.object.isDeployed.Load()
			if served.Load() && ctx.Err() == nil && !isReplaced || errors.Is(err, replica.ErrDisagrees) {
				r.w.t.Errorf("replica %s has stopped: %v", r.ip, err)
			}
		}
	})
	r.end = func(gracefully bool) {
		opts.Logger.Info("replica is stopped", "gracefully", gracefully)
		if cancel(); gracefully {
			<-ended
		}
		sockets.Kill()
	}
}

func (r *goReplica) stop(gracefully bool) (restart func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.holds++; r.end != nil {
		r.end(gracefully)
		r.end = nil
	}
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		if r.holds--; r.holds == 0 {
			r.startLocked()
		}
	}
}

// replicaFaults need a workload with Go replicas.
var replicaFaults = []fault{
	{"replicas are killed", false, func(t target) func() {
		return each(some(t.dice, 1, 3, t.replicas), func(r *goReplica) func() { return r.stop(false) })
	}},
	{"a replica stops gracefully", false, func(t target) func() { return pick(t.dice, t.replicas...).stop(true) }},
	{"another build is deployed", false, deployBuild},
}
