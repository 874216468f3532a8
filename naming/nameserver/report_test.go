package nameserver

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestReport(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newProberBench()
		b.join(t, "g", "a", "b")
		s := NewServer(b.store, ServerOptions{})
		report := func(member string, status map[string]any) any {
			t.Helper()
			listed, err := s.report(t.Context(), []any{"g", member, status})
			if err != nil {
				t.Fatal(err)
			}
			return listed
		}
		wantOnly := func(id string, aStandsBy bool) {
			t.Helper()
			g, _ := b.store.State.View().Group("g")
			for range 30 {
				if got := pick(&g).ID; got != id {
					t.Fatalf("a lookup returns %s, want %s", got, id)
				}
			}
			if got := callableGroup(&g).Members[0].Standby; got != aStandsBy {
				t.Errorf("a stands by: got %v", got)
			}
		}
		if listed := report("stranger", map[string]any{"unready": "x"}); listed != nil {
			t.Errorf("no member: got %v", listed)
		}
		report("a", map[string]any{"unready": "no database"})
		commands := len(b.store.Commands())
		report("a", map[string]any{"unready": "another text"})
		report("a", map[string]any{"of a later release": 1})
		b.run(t, time.Minute)
		if _, err := s.leaveDead(t.Context(), []any{"g"}); err != nil || len(b.store.Commands()) != commands {
			t.Errorf("an unready member causes the commands %v, %v", b.store.Commands()[commands:], err)
		}
		wantOnly("b", true)

		b.set("b", errRefused)
		b.run(t, time.Minute)
		report("b", map[string]any{"unready": ""}) // the nodes still cannot reach it
		wantOnly("a", false)

		b.set("a", errRefused)
		b.run(t, time.Minute)
		if m := b.health(t, "g", "a"); !m.IsDead() {
			t.Errorf("an unready member that died: got %+v", m)
		}
	})
}
