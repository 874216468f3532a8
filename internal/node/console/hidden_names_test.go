package console_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/node/console"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/consoletest"
)

// The tree does not depend on names that the user may not look up.  Even a count would reveal them,
// one letter at a time.
func TestTreeIgnoresHiddenNames(t *testing.T) {
	inBubble(t, func(t *testing.T, n *consoletest.Node) {
		p := n.Serve(console.Options{Authorize: func(_ context.Context, _, name string) error {
			if !strings.HasPrefix(name, "shop.open") {
				return errors.New("refused")
			}
			return nil
		}})
		n.Do(fsm.Command{Kind: fsm.KindRegister, Name: "shop.open", URI: "PYRO:x@h:1"})
		synctest.Wait()
		before := map[string]string{}
		for _, path := range []string{"/names", "/names?under=m", "/names?under=shop.", "/names?open=shop.", "/names?after=a"} {
			before[path] = textOf(get(p, path).Body.String())
		}
		n.Do(fsm.Command{Kind: fsm.KindRegister, Name: "merger.plan", URI: "PYRO:x@h:1"},
			fsm.Command{Kind: fsm.KindJoin, Name: "shop.vault", Member: fsm.Member{ID: "a", URI: "PYRO:a@h:1"}})
		for path, want := range before {
			if got := textOf(get(p, path).Body.String()); got != want {
				t.Errorf("%s: got\n%s\nwant\n%s", path, got, want)
			}
		}
		if !strings.Contains(before["/names?open=shop."], "shop. 1 name open") {
			t.Errorf("the visible name is missing in\n%s", before["/names?open=shop."])
		}
	})
}

func TestFirstPageCountsOnlyVisibleNames(t *testing.T) {
	for prefix, want := range map[string]string{
		"":       "Names 4 Object groups 2 Group members 2",
		"shop.":  "Names 2 Object groups 1 Group members 1",
		"other.": "Names 0 Object groups 0 Group members 0",
	} {
		t.Run(prefix, func(t *testing.T) {
			inBubble(t, func(t *testing.T, n *consoletest.Node) {
				for _, branch := range []string{"shop.", "merger."} {
					n.Do(fsm.Command{Kind: fsm.KindRegister, Name: branch + "plan", URI: "PYRO:x@h:1"},
						fsm.Command{Kind: fsm.KindJoin, Name: branch + "vault", Member: fsm.Member{ID: "a", URI: "PYRO:a@h:1"}})
				}
				p := n.Serve(console.Options{Authorize: func(_ context.Context, _, name string) error {
					if !strings.HasPrefix(name, prefix) {
						return errors.New("refused")
					}
					return nil
				}})
				synctest.Wait()
				if got := textOf(get(p, "/").Body.String()); !strings.Contains(got, want) {
					t.Errorf("got\n%s\nwant %q", got, want)
				}
			})
		})
	}
}

func TestHistoryDoesNotCountHiddenGroups(t *testing.T) {
	inBubble(t, func(t *testing.T, n *consoletest.Node) {
		p := n.Serve(console.Options{Authorize: func(context.Context, string, string) error { return errors.New("refused") }})
		synctest.Wait()
		for i := range 15 {
			addGroup(n, fmt.Sprint("hidden", i), fsm.Alive, fsm.Suspect)
		}
		time.Sleep(3 * time.Second)
		wantText(t, p, "/", "Object groups 0", "No problems, and no changes of nodes or group members.")
	})
}
