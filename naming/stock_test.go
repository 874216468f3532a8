package naming

import (
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/certs"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testcert"
)

const uriC = "PYRO:c@h3:3"

var inG = []any{"group:g"}

// inBothFormats runs a test on a cluster without transactions, and on one of today.
func inBothFormats(t *testing.T, test func(t *testing.T, s *subject, log *bytes.Buffer)) {
	t.Parallel()
	for _, format := range []uint8{0, fsm.Format} {
		t.Run(fmt.Sprint("format ", format), func(t *testing.T) {
			log := new(bytes.Buffer)
			s := newSubjectWith(ServerOptions{URI: ownURI, Logger: slog.New(slog.NewTextHandler(log, nil))})
			s.journal.bursts = map[string]*burst{"": {lines: -1000, timer: time.NewTimer(time.Hour)}} // a line for every change
			s.store.do(t, fsm.Command{Kind: fsm.KindSetFormat, Format: format})
			test(t, s, log)
		})
	}
}

func wantMembers(t *testing.T, s *fakeStore, group string, want ...string) {
	t.Helper()
	g, _ := s.state.View().Group(group)
	var got []string
	for _, m := range g.Members {
		got = append(got, m.ID)
	}
	if !slices.Equal(got, want) {
		t.Errorf("members of %s: got %q, want %q", group, got, want)
	}
}

func TestStockRemoveSparesLiveMembers(t *testing.T) {
	for name, selection := range map[string]python.Kwargs{"name": {"name": "g"}, "prefix": {"prefix": "g"}, "pattern": {"regex": "g.*"}} {
		t.Run(name, func(t *testing.T) {
			inBothFormats(t, func(t *testing.T, s *subject, log *bytes.Buffer) {
				s.must(t, "register", "g", uriA, false, inG)
				s.must(t, "register", "g", uriB, false, inG)
				s.must(t, "register", "g.named", uriC, false, inG)
				s.store.suspect(t, "g", uriB)
				if got := s.must(t, "remove", selection); got != 0 {
					t.Errorf("got %v names removed, want 0", got)
				}
				wantMembers(t, s.store, "g", uriA, "g.named")
				if !strings.Contains(log.String(), "remove spares live members") {
					t.Errorf("not logged:\n%s", log)
				}
				if got := s.must(t, "remove", "g.named"); got != 1 {
					t.Errorf("a member's own name: got %v names removed, want 1", got)
				}
				s.store.suspect(t, "g", uriA)
				if got := s.must(t, "remove", selection); got != 1 || s.store.state.View().Count() != 0 {
					t.Errorf("a group of dead members: got %v names removed, want 1 and none left", got)
				}
			})
		})
	}
}

func TestStockRemoveKeepsStandbysWaiting(t *testing.T) {
	t.Parallel()
	s := newSubject()
	s.must(t, "register", "g", uriA, false, []any{"group:g:primary"})
	s.must(t, "register", "g", uriB, false, inG)
	s.store.suspect(t, "g", uriA)
	s.must(t, "remove", "g")
	wantMembers(t, s.store, "g", uriA, uriB)
}

func TestStockRemoveOfManyNames(t *testing.T) {
	t.Parallel()
	s := newSubject()
	s.store.latest(t)
	many := fsm.Command{Kind: fsm.KindRegisterAll}
	for i := range 600 {
		many.Registrations = append(many.Registrations, fsm.Registration{Name: fmt.Sprintf("n%01000d", i), URI: uriA})
	}
	s.store.do(t, many)
	if got := s.must(t, "remove", nil, "n"); got != 600 || s.store.state.View().Count() != 0 {
		t.Errorf("got %v names removed, want all 600", got)
	}
	if n := size(new(s.store.last(t))); n > maxCommandBytes {
		t.Errorf("a command of %d bytes", n)
	}
}

func TestStockRegisterJoins(t *testing.T) {
	inBothFormats(t, func(t *testing.T, s *subject, log *bytes.Buffer) {
		s.must(t, "register", "g", uriA, false, inG)
		s.must(t, "register", "g", uriB)
		checkSteps(t, s, []step{fails("register", python.NamingError, "name already registered: g", "g", uriC, true)})
		wantMembers(t, s.store, "g", uriA, uriB)
		if !strings.Contains(log.String(), "join instead of replace") {
			t.Errorf("not logged:\n%s", log)
		}
		results, err := s.registerTogether(t.Context(), [][]any{
			args("h", uriA, false, []any{"group:h"}, nil), args("h", uriB, false, nil, nil), args("g", uriC, false, nil, nil),
			args("g", uriC, true, nil, nil), args("never", uriA, false, nil, nil),
		})
		if len(results) != 3 || err == nil || s.store.state.View().Count() != 2 {
			t.Errorf("a batch: got %d results and %v, want 3 and the refusal of the fourth call", len(results), err)
		}
		wantMembers(t, s.store, "g", uriA, uriB, uriC)
		wantMembers(t, s.store, "h", uriA, uriB)
	})
}

// racingStore lets a member join between the view that a call is planned on and its commit.
type racingStore struct {
	*fakeStore
	raced bool
}

func (s *racingStore) Apply(ctx context.Context, c fsm.Command) (fsm.Result, error) {
	if !s.raced {
		s.raced = true
		for _, first := range []fsm.Command{{Kind: fsm.KindRemove, Names: []string{"g"}}, {Kind: fsm.KindJoin, Name: "g", Member: fsm.Member{URI: uriA}}} {
			if _, err := s.fakeStore.Apply(ctx, first); err != nil {
				return fsm.Result{}, err
			}
		}
	}
	return s.fakeStore.Apply(ctx, c)
}

func TestStockCallsRaceWithAJoin(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		call step
		want []string
	}{
		{call("remove", 0, "g"), []string{uriA}},
		{call("register", nil, "g", uriB), []string{uriA, uriB}},
		{call("join", uriB, "g", uriB), []string{uriA, uriB}},
	} {
		s := newSubject()
		s.store.latest(t)
		s.must(t, "register", "g", uriC)
		s.Server.store = &racingStore{fakeStore: s.store}
		checkSteps(t, s, []step{tt.call})
		wantMembers(t, s.store, "g", tt.want...)
	}
}

func TestOwnClientsStillRemoveAndReplaceGroups(t *testing.T) {
	t.Parallel()
	store := newFakeStore().latest(t)
	c := newClient(t, ClientOptions{}, startNode(t, store).address)
	for name, end := range map[string]func() error{
		"remove":     func() error { _, err := c.Remove(t.Context(), "g"); return err },
		"remove all": func() error { _, err := c.RemoveAll(t.Context(), Query{Prefix: "g"}); return err },
		"register":   func() error { return c.Register(t.Context(), "g", uri(uriB), RegisterOptions{}) },
	} {
		if _, err := c.Join(t.Context(), "g", uri(uriA), JoinOptions{}); err != nil {
			t.Fatal(err)
		}
		if err := end(); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		wantMembers(t, store, "g")
	}
}

func TestSingleNameBecomesGroup(t *testing.T) {
	for name, tt := range map[string]struct {
		call step
		want []string
	}{
		"tag":          {call("register", nil, "g", uriB, false, inG), []string{uriA, uriB}},
		"tag, safe":    {call("register", nil, "g", uriB, true, inG), []string{uriA, uriB}},
		"own name":     {call("register", nil, "g.2", uriB, false, inG), []string{uriA, "g.2"}},
		"same server":  {call("register", nil, "g", uriA, false, inG), []string{uriA}},
		"join":         {call("join", uriB, "g", uriB), []string{uriA, uriB}},
		"set_metadata": {call("set_metadata", nil, "g", []any{"group:g", "group:other", "x"}), []string{uriA}},
	} {
		t.Run(name, func(t *testing.T) {
			inBothFormats(t, func(t *testing.T, s *subject, _ *bytes.Buffer) {
				s.must(t, "register", "g", uriA, false, []any{"x", "group:other"})
				checkSteps(t, s, []step{tt.call})
				wantMembers(t, s.store, "g", tt.want...)
				wantMembers(t, s.store, "other", uriA)
				if g, _ := s.store.state.View().Group("g"); !slices.Equal(g.Tags, []string{"x"}) {
					t.Errorf("got tags %q, want those of the name", g.Tags)
				}
			})
		})
	}
}

func TestConvertedNameKeepsItsLease(t *testing.T) {
	t.Parallel()
	s := newSubject()
	s.store.latest(t)
	s.must(t, "grant", 10.0, "old")
	s.must(t, "grant", 10.0, "new")
	s.must(t, "register", "g", uriA, false, nil, "old")
	s.must(t, "register", "g", uriB, false, inG, "new")
	wantMembers(t, s.store, "g", uriA, uriB)
	s.must(t, "revoke", "old")
	wantMembers(t, s.store, "g", uriB)
}

func TestVanishedMembersJoinAgain(t *testing.T) {
	t.Parallel()
	store := newFakeStore().latest(t)
	c := newClient(t, ClientOptions{}, startNode(t, store).address)
	var lease *Lease
	end, err := c.Keep(t.Context(), time.Hour, func(ctx context.Context, l *Lease) error {
		lease = l
		for _, id := range []string{"joined", "left", "replaced"} {
			if _, err := c.Join(ctx, "g", uri(uriA), JoinOptions{Member: id, Lease: l}); err != nil {
				return err
			}
		}
		return c.Register(ctx, "tagged", uri(uriB), RegisterOptions{Safe: true, Tags: []string{"group:g"}, Lease: l})
	})
	if err != nil {
		t.Fatal(err)
	}
	defer end(t.Context())
	if _, err := c.Leave(t.Context(), "g", "left"); err != nil {
		t.Fatal(err)
	}
	store.do(t, fsm.Command{Kind: fsm.KindRemove, Names: []string{"g"}})
	store.do(t, fsm.Command{Kind: fsm.KindJoin, Name: "g", Member: fsm.Member{ID: "replaced", URI: uriC}})
	c.rejoin(t.Context(), lease)
	wantMembers(t, store, "g", "joined", "replaced", "tagged")
	if g, _ := store.state.View().Group("g"); len(g.Members) > 1 && g.Members[1].URI != uriC {
		t.Errorf("the successor with the same id was pushed out: %+v", g.Members[1])
	}
}

func TestServeJoinsAgainAfterRemoval(t *testing.T) {
	t.Parallel()
	store := newFakeStore().latest(t)
	n := startNode(t, store)
	ctx, cancel := context.WithCancel(t.Context())
	served, ready := make(chan error, 1), make(chan struct{})
	go func() {
		served <- Serve(ctx, map[string]any{"g": &greeting{}}, ServeOptions{
			Address: "127.0.0.1:0", Nodes: []string{n.address}, Group: &JoinOptions{}, TTL: time.Second,
			Ready: func(map[string]python.URI) { close(ready) },
		})
	}()
	defer func() { cancel(); <-served }()
	<-ready
	waiting, stop := context.WithTimeout(ctx, 20*time.Second)
	defer stop()
	for revision := store.do(t, fsm.Command{Kind: fsm.KindRemove, Names: []string{"g"}}).Revision; ; {
		v, err := store.Next(waiting, revision)
		if err != nil {
			t.Fatalf("the server has not joined again: %v", err)
		}
		if _, ok := v.Group("g"); ok {
			return
		}
		revision = v.Revision()
	}
}

// remoteListener makes its clients look like those of another machine.
type remoteListener struct{ net.Listener }

type remoteConn struct{ net.Conn }

func (l remoteListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return remoteConn{c}, err
}

func (remoteConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1), Port: 1} }

func TestLocalAddressOfRemoteServerIsLogged(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		remote bool
		host   string
		want   bool
	}{{true, "localhost", true}, {true, "127.0.1.1", true}, {true, "[::1]", true}, {true, "0.0.0.0", true}, {true, "h1", false}, {false, "localhost", false}} {
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		if tt.remote {
			ln = remoteListener{ln}
		}
		d, err := core.NewDaemon(ln, core.DaemonOptions{})
		if err != nil {
			t.Fatal(err)
		}
		var log bytes.Buffer
		logger := slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
		if _, err := d.Register(ObjectID, NewServer(newFakeStore(), ServerOptions{Logger: logger}).Servant(), expose.Options{}); err != nil {
			t.Fatal(err)
		}
		stopped := make(chan struct{})
		serve(t, d, stopped)
		if err := newClient(t, ClientOptions{}, ln.Addr().String()).Register(t.Context(), "n", uri("PYRO:o@"+tt.host+":1"), RegisterOptions{}); err != nil {
			t.Fatal(err)
		}
		d.Close()
		<-stopped
		if strings.Contains(log.String(), "PYRO_HOST") != tt.want {
			t.Errorf("%+v: got log %q", tt, &log)
		}
	}
}

func TestProbesWithAndWithoutTLS(t *testing.T) {
	t.Parallel()
	member := func(ca *testcert.Authority) python.URI {
		var opts core.DaemonOptions
		if ca != nil {
			cert, key := ca.Issue(t, "localhost", "127.0.0.1")
			files, err := certs.Open(certs.Options{Cert: cert, Key: key})
			if err != nil {
				t.Fatal(err)
			}
			opts.TLS = files.Server()
		}
		d := listen(t, opts)
		serve(t, d, make(chan struct{}))
		return d.URI(daemonID)
	}
	ca := testcert.New(t, "ca")
	files, err := certs.Open(certs.Options{CA: ca.File})
	if err != nil {
		t.Fatal(err)
	}
	plain, secure, stranger := member(nil), member(ca), member(testcert.New(t, "other"))
	for _, config := range []*tls.Config{nil, files.Config()} {
		c := newProbeClient(core.ProxyOptions{TLS: config})
		for _, uri := range []python.URI{plain, secure, plain, secure} {
			if err := c.connect(t.Context(), uri); err != nil {
				t.Errorf("node with TLS %t, member with TLS %t: %v", config != nil, uri == secure, err)
			}
			if _, err := c.registered(t.Context(), uri); err != nil {
				t.Errorf("node with TLS %t, objects of member with TLS %t: %v", config != nil, uri == secure, err)
			}
		}
		if err := c.connect(t.Context(), stranger); config != nil && (signOf(err) != silent || !strings.Contains(err.Error(), "certificate")) {
			t.Errorf("a certificate that the node does not trust: got %v, want a verdict that says so", err)
		}
	}
}
