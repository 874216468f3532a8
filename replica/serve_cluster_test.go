package replica_test

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/replica"
	"github.com/pyro-cluster/pyro-cluster/server/servertest"
)

// Tally is a build of Counter whose field has another name.
type Tally struct{ Total int }

func (t *Tally) Add(n int) (int, error) {
	if t.Total += n; t.Total < 0 {
		return 0, errors.New("below zero")
	}
	return t.Total, nil
}

func TestDeploymentThatRenamesAField(t *testing.T) {
	cluster := servertest.Start(t, 1)
	names := cluster.Client()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	active := replica.Options{Nodes: cluster.Addrs(), Address: "127.0.0.1:0", Version: "v", Logger: slog.New(slog.DiscardHandler)}
	serve := func(object any) (stop func()) {
		serving, cancel := context.WithCancel(ctx)
		ready, opts := make(chan struct{}), active
		opts.Primary, opts.Atomic, opts.Ready = true, true, func(map[string]python.URI) { close(ready) }
		var running sync.WaitGroup
		running.Go(func() {
			defer cancel()
			if err := replica.Serve(serving, "counter", object, opts); err != nil {
				t.Error(err)
			}
		})
		select {
		case <-ready:
		case <-serving.Done():
		}
		return func() { cancel(); running.Wait() }
	}
	add := func(n int) (total int, err error) {
		proxy := failover.New("counter", names, failover.Options{})
		defer proxy.Close()
		err = proxy.Call(ctx, "add", &total, n)
		return total, err
	}

	stop := serve(&Counter{})
	if _, err := add(7); err != nil {
		t.Error(err)
	}
	stop()

	if err := replica.Serve(ctx, "counter", &Counter{}, active); err == nil || !strings.Contains(err.Error(), "stored in primary mode") {
		t.Errorf("in active mode: got %v, want that the mode differs", err)
	}

	stop = serve(&Tally{})
	const reason = "unready: blocked v: set PCLUSTER_ACCEPT_LOSS=counter:N to drop"
	if members, err := names.Members(ctx, "counter"); len(members) != 1 || !strings.HasPrefix(members[0].Reason, reason) {
		t.Errorf("got the members %+v, %v, want one with the reason %q", members, err, reason)
	}
	stop()

	t.Setenv("PCLUSTER_ACCEPT_LOSS", "counter:N")
	defer serve(&Tally{Total: 100})()
	if _, err := add(-101); err == nil {
		t.Error("the total is below zero")
	}
	if total, err := add(1); total != 101 {
		t.Errorf("got %d, %v, want 101", total, err)
	}
}
