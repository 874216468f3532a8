package loadtest

import (
	"context"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/ledger"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/report"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/servant"
)

// A server runs one call, is restarted, and runs another.
func TestLedgerOfRestartedServer(t *testing.T) {
	t.Parallel()
	type life struct{ id, host, file string }
	for name, test := range map[string]struct {
		second  life
		ran     int64
		problem string
	}{
		"nothing changes":            {life{"a", "h1", "f1"}, 2, ""},
		"new id":                     {life{"b", "h1", "f1"}, 2, ""},
		"new address":                {life{"a", "h2", "f1"}, 2, ""},
		"new id and address":         {life{"b", "h2", "f1"}, 2, ""},
		"new id and ledger":          {life{"b", "h1", "f2"}, 1, "restart a server with the same --ledger"},
		"new id, address and ledger": {life{"b", "h2", "f2"}, 1, "PYRO:loadtest@h1:1"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir, journal := t.TempDir(), ledger.NewJournal(7, 1)
			var host string     // at which the server runs now
			var real python.URI // where it listens
			l := &remoteLedgers{run: 8, open: func(uri python.URI) core.Caller {
				p := core.NewProxy(real, core.ProxyOptions{})
				if uri.Host != host {
					p.Close()
				}
				return p
			}}
			for i, life := range []life{{"a", "h1", "f1"}, test.second} {
				ctx, stop := context.WithCancel(t.Context())
				ready, done := make(chan python.URI, 1), make(chan error, 1)
				go func() {
					done <- servant.Serve(ctx, servant.Options{Ledger: filepath.Join(dir, life.file)}, func(u python.URI) { ready <- u })
					close(ready)
				}()
				host, real = life.host, <-ready
				uri := python.URI{Protocol: "PYRO", Object: servant.Object, Host: host, Port: 1}
				l.meet(ctx, []failover.Member{{ID: life.id, URI: uri}})
				id, p := ledger.NewID(7, 0, uint32(i)), l.open(uri)
				journal.Note(id, fate(p.Call(core.WithCorrelationID(ctx, id), workEcho, nil, "")))
				p.Close()
				if i == 1 {
					v, err := journal.Judge(l.read(ctx))
					if v.Ran != test.ran || v.Twice+v.Strangers != 0 || (err == nil) != (test.problem == "") || err != nil && !strings.Contains(err.Error(), test.problem) {
						t.Errorf("got %+v, %v; want %d calls that ran once, and the problem %q", v, err, test.ran, test.problem)
					}
				}
				stop()
				if err := <-done; err != nil {
					t.Fatal(err)
				}
			}
		})
	}
}

func TestLedgerFailsRunWithoutSLO(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		contract, slo string
		verdict       ledger.Verdict
		complete      bool
		fails         bool
	}{
		{contractPlain, "", ledger.Verdict{Calls: 9}, true, false},
		{contractPlain, "", ledger.Verdict{Twice: 1}, false, true},
		{contractOnce, "p99<1s", ledger.Verdict{Twice: 1}, true, true},
		{contractIdempotent, "", ledger.Verdict{Twice: 1}, true, false},
		{contractReadOnly, "", ledger.Verdict{Lost: 1}, true, true},
		{contractPlain, "", ledger.Verdict{Lost: 1}, false, false}, // it may be in the ledger that is missing
		{contractPlain, "lost<5", ledger.Verdict{Lost: 1}, true, false},
		{contractPlain, "lost<5", ledger.Verdict{Phantom: 1}, true, true},
	} {
		s := Defaults()
		s.Target, s.Contract, s.SLO = "PYRONAME:x", test.contract, test.slo
		cfg, err := s.Config(asText)
		if err != nil {
			t.Fatal(err)
		}
		r := &run{cfg: cfg}
		if r.checkGuarantees(&report.Ledger{Verdict: test.verdict, Complete: test.complete}); r.fatal != test.fails {
			t.Errorf("%+v: got the problems %q", test, r.problems)
		}
	}
}

func TestLedgerOfAServerThatCameAndWentIsMissed(t *testing.T) {
	t.Parallel()
	l := &remoteLedgers{members: []ledgerMember{{uri: python.URI{Protocol: "PYRO", Host: "h1", Port: 1}}}}
	called := []report.Member{{Address: "h1:1", Good: 9}, {Address: "h2:1", Good: 3}, {Address: "h3:1", Failed: 1}}
	r := &run{target: &target{ledgers: l}}
	if err := r.excuseLost(3, called); err == nil || err.Error() != "h2:1 has joined and left during the run" {
		t.Errorf("with as many lost calls as that server has answered: got %v", err)
	}
	if err := r.excuseLost(4, called); err != nil || len(r.problems) != 1 {
		t.Errorf("with more lost calls: got the excuse %v and the problems %q, want only a problem", err, r.problems)
	}
}
