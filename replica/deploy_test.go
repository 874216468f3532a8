package replica_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/builds"
	"github.com/pyro-cluster/pyro-cluster/naming"
	"github.com/pyro-cluster/pyro-cluster/replica"
	"github.com/pyro-cluster/pyro-cluster/server/servertest"
)

// Seats is an object whose version 2 refuses large orders.
type Seats struct {
	Sold   map[int]string
	Visits int
	most   int `json:"-"`
}

func (s *Seats) Buy(first, count int, buyer string) error {
	if count > s.most {
		return python.ValueError.New("at most %d seats", s.most)
	}
	if _, isTaken := s.Sold[first]; isTaken {
		return python.ValueError.New("taken")
	}
	for seat := range count {
		s.Sold[first+seat] = buyer
	}
	return nil
}

func (s *Seats) Visit()                 { s.Visits++ }
func (s *Seats) Owners() map[int]string { return s.Sold }
func (s *Seats) CountVisits() int       { return s.Visits }

// seatsReplica is a running replica of Seats.
type seatsReplica struct {
	uri   string
	stop  context.CancelFunc
	ended chan error
}

func serveSeats(t *testing.T, cluster *servertest.Cluster, version int) *seatsReplica {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	r := &seatsReplica{stop: cancel, ended: make(chan error, 1)}
	ready := make(chan string, 1)
	opts := replica.Options{
		Version: fmt.Sprint("v", version), Nodes: cluster.Addrs(), Logger: slog.New(slog.NewTextHandler(t.Output(), nil)),
		Ready: func(uris map[string]python.URI) { ready <- uris["seats"].String() },
		Object: expose.Options{
			Oneway: []string{"visit"}, Contracts: map[string]expose.Contract{"owners": expose.ReadOnly, "count_visits": expose.ReadOnly},
		},
	}
	go func() {
		defer close(r.ended)
		r.ended <- replica.Serve(ctx, "seats", &Seats{Sold: map[int]string{}, most: 4 - version}, opts)
	}()
	t.Cleanup(func() { <-r.ended })
	select {
	case r.uri = <-ready:
	case err := <-r.ended:
		t.Fatal(err)
	}
	return r
}

func (r *seatsReplica) terminate(t *testing.T) {
	t.Helper()
	r.stop()
	if err := <-r.ended; err != nil {
		t.Error(err)
	}
}

func eventually(t *testing.T, what string, holds func() bool) {
	t.Helper()
	for end := time.Now().Add(time.Minute); !holds(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatal("never: ", what)
		}
	}
}

// awaitReason waits until the nodes list a replica with a reason that satisfies wanted.
func (r *seatsReplica) awaitReason(t *testing.T, ns *naming.Client, wanted func(naming.MemberHealth) bool) {
	t.Helper()
	eventually(t, r.uri+" is listed as wanted", func() bool {
		members, _ := ns.Members(t.Context(), "seats")
		return slices.ContainsFunc(members, func(m naming.MemberHealth) bool { return m.URI == r.uri && wanted(m) })
	})
}

func TestRolloutAndRollbackUnderLoad(t *testing.T) {
	t.Parallel()
	cluster := servertest.Start(t, 1)
	first, second := serveSeats(t, cluster, 1), serveSeats(t, cluster, 1)
	proxy := failover.New("seats", cluster.Client(), failover.Options{SilenceTimeout: 10 * time.Second})
	defer proxy.Close()

	// One buyer orders three seats, which only version 1 sells.  Another then wants the first of them.
	var isOver atomic.Bool
	var large, small, visits atomic.Int64
	ledger := map[int]string{}
	var load sync.WaitGroup
	defer load.Wait()
	defer isOver.Store(true)
	load.Go(func() {
		for seat := 0; !isOver.Load(); seat += 3 {
			for _, order := range []struct {
				count int
				sold  *atomic.Int64
			}{{3, &large}, {1, &small}} {
				buyer := fmt.Sprint("buyer of ", order.count)
				err := proxy.Call(t.Context(), "buy", nil, seat, order.count, buyer)
				if err != nil && !errors.Is(err, python.ValueError) {
					t.Error(err)
				}
				for i := 0; err == nil && i < order.count; i++ {
					if ledger[seat+i] != "" {
						t.Errorf("seat %d was sold twice", seat+i)
					}
					ledger[seat+i] = buyer
					order.sold.Add(1)
				}
			}
			time.Sleep(5 * time.Millisecond)
		}
	})
	load.Go(func() {
		for ; !isOver.Load(); time.Sleep(5 * time.Millisecond) {
			if err := proxy.Call(t.Context(), "visit", nil); err != nil {
				t.Error(err)
			}
			visits.Add(1)
		}
	})
	awaitSale := func(sold *atomic.Int64) {
		t.Helper()
		before := sold.Load()
		eventually(t, "the deployed version sells", func() bool { return sold.Load() > before })
	}

	awaitSale(&large)
	next := serveSeats(t, cluster, 2)
	next.awaitReason(t, cluster.Client(), func(m naming.MemberHealth) bool { return m.Alive && m.Standby })
	first.terminate(t)
	awaitSale(&large)
	if small.Load() > 0 {
		t.Error("version 2 has served beside version 1")
	}
	second.terminate(t)
	awaitSale(&small)
	serveSeats(t, cluster, 1)
	next.terminate(t)
	awaitSale(&large)

	isOver.Store(true)
	load.Wait()
	var owners map[int]string
	if err := proxy.Call(t.Context(), "owners", &owners); err != nil || !maps.Equal(owners, ledger) {
		t.Errorf("got %d seats, %v, want the %d of the ledger", len(owners), err, len(ledger))
	}
	eventually(t, "each one-way call has run once", func() bool {
		var count int64
		return proxy.Call(t.Context(), "count_visits", &count) == nil && count == visits.Load()
	})
}

func TestDrainedReplicaHandsOver(t *testing.T) {
	t.Parallel()
	cluster := servertest.Start(t, 1)
	old, next := serveSeats(t, cluster, 1), serveSeats(t, cluster, 2)
	if _, err := cluster.Client().SetDrained(t.Context(), "seats", old.uri, true); err != nil {
		t.Fatal(err)
	}
	if err := <-old.ended; !errors.Is(err, replica.ErrReplaced) {
		t.Errorf("got %v, want ErrReplaced", err)
	}
	next.awaitReason(t, cluster.Client(), func(m naming.MemberHealth) bool { return m.Alive && !m.Standby })
}

// The sender of a one-way call would not learn of a refusal.
func TestStandbyRefusesConnections(t *testing.T) {
	t.Parallel()
	cluster := servertest.Start(t, 1)
	serveSeats(t, cluster, 1)
	uri, _ := python.ParseURI(serveSeats(t, cluster, 2).uri)
	direct := core.NewProxy(uri, core.ProxyOptions{})
	defer direct.Close()
	if err := direct.Call(t.Context(), "visit", nil); err == nil || !strings.Contains(err.Error(), "standby") {
		t.Errorf("got %v, want a refusal", err)
	}
}

// The nodes record a new reason only when the member joins again.
func TestNodesLearnThatAStandbyIsBlocked(t *testing.T) {
	t.Parallel()
	cluster := servertest.Start(t, 1)
	var standing atomic.Pointer[builds.Standing]
	standing.Store(&builds.Standing{Build: "v2", Since: 7})
	ctx, cancel := context.WithCancel(builds.WithStanding(t.Context(), func() builds.Standing { return *standing.Load() }))
	ready := make(chan string, 1)
	var serving sync.WaitGroup
	defer serving.Wait()
	defer cancel()
	serving.Go(func() {
		naming.Serve(ctx, map[string]any{"seats": &Seats{}}, naming.ServeOptions{
			Nodes: cluster.Addrs(), Group: &naming.JoinOptions{}, Ready: func(uris map[string]python.URI) { ready <- uris["seats"].String() },
		})
	})
	r := &seatsReplica{uri: <-ready}
	standing.Store(&builds.Standing{Build: "v2", Obstacle: "no way"})
	r.awaitReason(t, cluster.Client(), func(m naming.MemberHealth) bool { return !m.Alive && builds.ParseStanding(m.Reason).IsBlocked() })
}
