package nameserver

import (
	"cmp"
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/namingtest"
)

const (
	uri1 = "PYRO:o@h1:1"
	uri2 = "PYRO:o@h2:1"
	uri3 = "PYRO:o@h3:1"
	uri4 = "PYRO:o@h4:1"
)

func TestReaper(t *testing.T) {
	t.Parallel()
	const after = 10 * time.Minute
	tests := []struct {
		name    string
		members []fsm.Member
		dead    int // so many of them, the first ones, a millisecond apart
		answer  error
		after   time.Duration
		run     time.Duration
		follows bool // the node does not lead
		want    []string
	}{
		{"a server that was killed again and again", []fsm.Member{{URI: uri1}, {URI: uri2}, {URI: uri3}, {URI: uri4}}, 3, errRefused, after, 12 * time.Minute, false, []string{uri4}},
		{"too early", []fsm.Member{{URI: uri1}, {URI: uri2}}, 1, errRefused, after, 9 * time.Minute, false, []string{uri1, uri2}},
		{"an id of its own", []fsm.Member{{ID: "one", URI: uri1}, {URI: uri2}}, 1, errRefused, after, time.Hour, false, []string{uri2, "one"}},
		{"the last one stays", []fsm.Member{{URI: uri1}, {URI: uri2}, {URI: uri3}}, 3, errRefused, after, time.Hour, false, []string{uri3}},
		{"silent beside one that lives", []fsm.Member{{URI: uri1}, {URI: uri2}}, 1, errSilent, after, time.Hour, false, []string{uri2}},
		{"all are silent, as if the network was down", []fsm.Member{{URI: uri1}, {URI: uri2}}, 2, errSilent, after, time.Hour, false, []string{uri1, uri2}},
		{"it answers after all", []fsm.Member{{URI: uri1}, {URI: uri2}}, 1, nil, after, time.Hour, false, []string{uri1, uri2}},
		{"a follower", []fsm.Member{{URI: uri1}, {URI: uri2}}, 1, errRefused, after, time.Hour, true, []string{uri1, uri2}},
		{"off", []fsm.Member{{URI: uri1}, {URI: uri2}}, 1, errRefused, 0, time.Hour, false, []string{uri1, uri2}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				store, leader := newFakeStore(), &namingtest.Leadership{}
				leader.Store(!tt.follows)
				for _, m := range tt.members {
					store.Do(t, fsm.Command{Kind: fsm.KindJoin, Name: "g", Member: m})
				}
				for _, m := range tt.members[:tt.dead] {
					store.Suspect(t, "g", cmp.Or(m.ID, m.URI))
					time.Sleep(time.Millisecond)
				}
				ctx, cancel := context.WithTimeout(t.Context(), tt.run)
				defer cancel()
				r := Reaper{Store: store, Leader: leader, After: tt.after, probe: func(context.Context, python.URI) error { return tt.answer }}
				if err := r.Run(ctx); err != context.DeadlineExceeded {
					t.Errorf("run: got %v, want the context's cause", err)
				}
				if got := namingtest.MembersOf(store, "g"); !slices.Equal(got, tt.want) {
					t.Errorf("members: got %q, want %q", got, tt.want)
				}
			})
		})
	}
}

// A stock Python server that is dead leaves its group by itself, and the history says why.  The
// reaper takes out one that registered the group's name, autoclean one with a name of its own.
func TestDeadPythonServerLeaves(t *testing.T) {
	t.Parallel()
	probe := func(_ context.Context, uri python.URI) error {
		if uri.Host == "h1" {
			return errRefused
		}
		return nil
	}
	reap := func(ctx context.Context, s Store, l Leadership) error {
		return (&Reaper{Store: s, Leader: l, After: 10 * time.Minute, probe: probe}).Run(ctx)
	}
	clean := func(ctx context.Context, s Store, l Leadership) error {
		return (&Cleaner{Store: s, Leader: l, Every: 10 * time.Second, probe: probe}).Run(ctx)
	}
	for _, tt := range []struct {
		name, registers, member string
		run                     func(context.Context, Store, Leadership) error
		want                    []string
	}{
		{"the group's name", "g", uri1, reap, []string{"left " + uri1 + " by reaper: the member was dead for 10m0s"}},
		{"a name of its own", "g-1", "g-1", reap, nil},
		{"a name of its own, with autoclean", "g-1", "g-1", clean, []string{"left g-1 by autoclean: its server has been out of reach for 20s"}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				store, leader := newFakeStore(), &namingtest.Leadership{}
				leader.Store(true)
				store.Do(t, fsm.Command{Kind: fsm.KindRegister, Name: tt.registers, URI: uri1, Tags: []string{"group:g"}})
				store.Do(t, fsm.Command{Kind: fsm.KindRegister, Name: "g", URI: uri2, Tags: []string{"group:g"}})
				store.Suspect(t, "g", tt.member)
				died := store.State.View().Revision()
				ctx, cancel := context.WithTimeout(t.Context(), 12*time.Minute)
				defer cancel()
				if err := tt.run(ctx, store, leader); err != context.DeadlineExceeded {
					t.Errorf("run: got %v, want the context's cause", err)
				}
				changes, _, err := (&selection{name: "g"}).since(store.State.View(), died)
				var got []string
				for _, c := range changes {
					got = append(got, c.Action+" "+c.Member+" by "+c.Actor+": "+c.Reason)
				}
				if err != nil || !slices.Equal(got, tt.want) {
					t.Errorf("history: got %q, %v, want %q", got, err, tt.want)
				}
			})
		})
	}
}
