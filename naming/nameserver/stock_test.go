package nameserver

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/namingtest"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/protocol"
)

const uriC = "PYRO:c@h3:3"

var inG = []any{"group:g"}

// withChangeLog runs a test on a name server that logs every change.
func withChangeLog(t *testing.T, test func(t *testing.T, s *subject, log *bytes.Buffer)) {
	t.Parallel()
	log := new(bytes.Buffer)
	s := newSubjectWith(ServerOptions{URI: ownURI, Logger: slog.New(slog.NewTextHandler(log, nil))})
	s.changeLog.bursts = map[string]*burst{"": {lines: -1000, timer: time.NewTimer(time.Hour)}}
	test(t, s, log)
}

func TestStockRemoveSparesLiveMembers(t *testing.T) {
	for name, selection := range map[string]python.Kwargs{"name": {"name": "g"}, "prefix": {"prefix": "g"}, "pattern": {"regex": "g.*"}} {
		t.Run(name, func(t *testing.T) {
			withChangeLog(t, func(t *testing.T, s *subject, log *bytes.Buffer) {
				s.must(t, "register", "g", uriA, false, inG)
				s.must(t, "register", "g", uriB, false, inG)
				s.must(t, "register", "g.named", uriC, false, inG)
				s.store.Suspect(t, "g", uriB)
				if got := s.must(t, "remove", selection); got != 0 {
					t.Errorf("got %v names removed, want 0", got)
				}
				namingtest.WantMembers(t, s.store, "g", uriA, "g.named")
				if !strings.Contains(log.String(), "remove spares live members") {
					t.Errorf("not logged:\n%s", log)
				}
				if got := s.must(t, "remove", "g.named"); got != 1 {
					t.Errorf("a member's own name: got %v names removed, want 1", got)
				}
				s.store.Suspect(t, "g", uriA)
				if got := s.must(t, "remove", selection); got != 1 || s.store.State.View().Count() != 0 {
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
	s.store.Suspect(t, "g", uriA)
	s.must(t, "remove", "g")
	namingtest.WantMembers(t, s.store, "g", uriA, uriB)
}

func TestStockRemoveOfManyNames(t *testing.T) {
	t.Parallel()
	s := newSubject()
	many := fsm.Command{Kind: fsm.KindRegisterAll}
	for i := range 600 {
		many.Registrations = append(many.Registrations, fsm.Registration{Name: fmt.Sprintf("n%01000d", i), URI: uriA})
	}
	s.store.Do(t, many)
	if got := s.must(t, "remove", nil, "n"); got != 600 || s.store.State.View().Count() != 0 {
		t.Errorf("got %v names removed, want all 600", got)
	}
	if n := size(new(s.store.Last(t))); n > protocol.MaxCommandBytes {
		t.Errorf("a command of %d bytes", n)
	}
}

func TestStockRegisterJoins(t *testing.T) {
	withChangeLog(t, func(t *testing.T, s *subject, log *bytes.Buffer) {
		s.must(t, "register", "g", uriA, false, inG)
		s.must(t, "register", "g", uriB)
		checkSteps(t, s, []step{fails("register", python.NamingError, "name already registered: g", "g", uriC, true)})
		namingtest.WantMembers(t, s.store, "g", uriA, uriB)
		if !strings.Contains(log.String(), "join instead of replace") {
			t.Errorf("not logged:\n%s", log)
		}
		results, err := s.registerTogether(t.Context(), [][]any{
			args("h", uriA, false, []any{"group:h"}, nil), args("h", uriB, false, nil, nil), args("g", uriC, false, nil, nil),
			args("g", uriC, true, nil, nil), args("never", uriA, false, nil, nil),
		})
		if len(results) != 3 || err == nil || s.store.State.View().Count() != 2 {
			t.Errorf("a batch: got %d results and %v, want 3 and the refusal of the fourth call", len(results), err)
		}
		namingtest.WantMembers(t, s.store, "g", uriA, uriB, uriC)
		namingtest.WantMembers(t, s.store, "h", uriA, uriB)
	})
}

// racingStore lets a member join between the view that a call is planned on and its commit.
type racingStore struct {
	*namingtest.Store
	raced bool
}

func (s *racingStore) Apply(ctx context.Context, c fsm.Command) (fsm.Result, error) {
	if !s.raced {
		s.raced = true
		for _, first := range []fsm.Command{{Kind: fsm.KindRemove, Names: []string{"g"}}, {Kind: fsm.KindJoin, Name: "g", Member: fsm.Member{URI: uriA}}} {
			if _, err := s.Store.Apply(ctx, first); err != nil {
				return fsm.Result{}, err
			}
		}
	}
	return s.Store.Apply(ctx, c)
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
		s.must(t, "register", "g", uriC)
		s.Server.store = &racingStore{Store: s.store}
		checkSteps(t, s, []step{tt.call})
		namingtest.WantMembers(t, s.store, "g", tt.want...)
	}
}

// contendedStore registers "x" with uriA just before each of the next commits.
type contendedStore struct {
	*namingtest.Store
	races int
}

func (s *contendedStore) Apply(ctx context.Context, c fsm.Command) (fsm.Result, error) {
	if s.races > 0 {
		s.races--
		if _, err := s.Store.Apply(ctx, fsm.Command{Kind: fsm.KindRegister, Name: "x", URI: uriA}); err != nil {
			return fsm.Result{}, err
		}
	}
	return s.Store.Apply(ctx, c)
}

func TestStockRegisterYieldsToAnEqualOne(t *testing.T) {
	t.Parallel()
	for uri, racesLeft := range map[string]int{uriA: 9, uriB: 0} {
		s := newSubject()
		store := &contendedStore{Store: s.store, races: 10}
		s.Server.store = store
		s.must(t, "register", "x", uri)
		v, err := store.View(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if e, _ := v.Entry("x"); e.URI != uri || store.races != racesLeft {
			t.Errorf("register %s: got %s with %d races left, want %d", uri, e.URI, store.races, racesLeft)
		}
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
			withChangeLog(t, func(t *testing.T, s *subject, _ *bytes.Buffer) {
				s.must(t, "register", "g", uriA, false, []any{"x", "group:other"})
				checkSteps(t, s, []step{tt.call})
				namingtest.WantMembers(t, s.store, "g", tt.want...)
				namingtest.WantMembers(t, s.store, "other", uriA)
				if g, _ := s.store.State.View().Group("g"); !slices.Equal(g.Tags, []string{"x"}) {
					t.Errorf("got tags %q, want those of the name", g.Tags)
				}
			})
		})
	}
}

func TestConvertedNameKeepsItsLease(t *testing.T) {
	t.Parallel()
	s := newSubject()
	s.must(t, "grant", 10.0, "old")
	s.must(t, "grant", 10.0, "new")
	s.must(t, "register", "g", uriA, false, nil, "old")
	s.must(t, "register", "g", uriB, false, inG, "new")
	namingtest.WantMembers(t, s.store, "g", uriA, uriB)
	s.must(t, "revoke", "old")
	namingtest.WantMembers(t, s.store, "g", uriB)
}
