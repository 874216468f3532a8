package loadtest

import (
	"context"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/report"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/tier"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// troubled is a member that counts the outcomes of its calls, for comparison with a report.
type troubled struct {
	calls, good, raised, lost atomic.Int64
}

// Work raises in its first call and every fourth, and every seventh has an outcome that clients retry.
func (m *troubled) Work() error {
	switch n := m.calls.Add(1); {
	case n%4 == 1:
		m.raised.Add(1)
		return python.ValueError.New("order %d is <broken>", n)
	case n%7 == 0:
		m.lost.Add(1)
		return python.ConnectionClosedError.New("the database is gone")
	}
	m.good.Add(1)
	return nil
}

// Each kind of client has to report what the servers counted themselves.
func TestBreakdown(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	nodes := &spawn.Cluster{Program: e2e.Program(t), Dir: t.TempDir()}
	t.Cleanup(func() { nodes.Stop(syscall.SIGKILL) })
	if err := nodes.Start(t.Context(), 1); err != nil {
		t.Fatal(err)
	}
	for _, client := range clientNames {
		t.Run(client, func(t *testing.T) {
			members := map[string]*troubled{}
			for range 2 {
				m := new(troubled)
				members[serveMember(t, nodes.Addresses(), client, m).Location()] = m
			}
			cfg := config(t, func(s *Settings) {
				s.NS, s.Call, s.Client, s.Python, s.Contract = nodes.Addresses(), "PYRONAME:"+client+" work", []string{client}, e2e.Python(t), contractIdempotent
				s.Rate, s.Duration, s.Warmup, s.Callers, s.Timeout, s.Drain = "100", time.Second, 0, 1, time.Minute, time.Minute
				s.PythonEnv = []string{"PYTHONPATH=" + e2e.Path("python")}
			})
			rep, err := Run(t.Context(), cfg, &afterPreflight{notes{t: t}, members})
			if err != nil {
				t.Fatal(err)
			}
			checkReport(t, rep)
			checkBreakdown(t, rep, members)
		})
	}
}

func checkBreakdown(t *testing.T, rep *report.Report, members map[string]*troubled) {
	if len(rep.Members) != len(members) || rep.Attempts == nil {
		t.Fatalf("got the members %+v, attempts %+v, problems %q", rep.Members, rep.Attempts, rep.Problems)
	}
	var lost int64
	wanted := []string{"retried and 0 hedged attempts", "order N is"}
	for _, got := range rep.Members {
		m := members[got.Address]
		lost, wanted = lost+m.lost.Load(), append(wanted, got.Address)
		if got.Good != m.good.Load() || got.Latency.Count != got.Good || got.Failed != m.raised.Load()+m.lost.Load() {
			t.Errorf("got %+v, want %d successful attempts, and %d + %d failed", got, m.good.Load(), m.raised.Load(), m.lost.Load())
		}
		if m.raised.Load() > 0 && !slices.ContainsFunc(rep.Messages, func(v report.Message) bool { return v.Member == got.Address && v.Count == m.raised.Load() }) {
			t.Errorf("got %+v, want %d exceptions of %s", rep.Messages, m.raised.Load(), got.Address)
		}
	}
	if rep.Attempts.Retries != lost || lost == 0 {
		t.Errorf("got %d retries, want %d", rep.Attempts.Retries, lost)
	}
	for _, write := range []func(io.Writer) error{rep.WriteText, rep.WriteHTML} {
		var b strings.Builder
		err := write(&b)
		for _, want := range wanted {
			if err != nil || !strings.Contains(b.String(), want) {
				t.Errorf("got %v, and no %q in %.2000s", err, want, &b)
			}
		}
	}
	other := *rep
	other.Run = "other"
	sum, err := report.Merge(rep, &other)
	if err != nil || sum.Attempts.Retries != 2*lost || sum.Members[0].Latency.Count != 2*rep.Members[0].Good || sum.Messages[0].Count != 2*rep.Messages[0].Count {
		t.Errorf("merged with itself: got %+v, %v", sum, err)
	}
}

// afterPreflight resets the members' counts when the load begins.
type afterPreflight struct {
	notes
	members map[string]*troubled
}

func (p *afterPreflight) Stage(text string) {
	if text != "generating load" {
		return
	}
	for _, m := range p.members {
		m.good.Store(0)
		m.raised.Store(0)
		m.lost.Store(0)
	}
}

func serveMember(t *testing.T, nodes []string, group string, object any) python.URI {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	ready, done := make(chan python.URI, 1), make(chan error, 1)
	go func() {
		defer close(ready)
		done <- naming.Serve(ctx, map[string]any{group: object}, naming.ServeOptions{
			Address: "127.0.0.1:0", Nodes: nodes, Group: &naming.JoinOptions{}, Ready: func(uris map[string]python.URI) { ready <- uris[group] },
			Object: expose.Options{Contracts: map[string]expose.Contract{"work": expose.Idempotent}},
		})
	}()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	return <-ready
}
