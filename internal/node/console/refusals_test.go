package console_test

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/node/console"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/consoletest"
)

func TestErrorPageRefreshesUnlessDenied(t *testing.T) {
	inBubble(t, func(t *testing.T, n *consoletest.Node) {
		var unknown, denied error
		p := n.Serve(console.Options{
			Events:    newBuilders(n),
			Authorize: func(context.Context, string, string) error { return errors.Join(unknown, denied) },
			Allowed: func(context.Context, string) (func(string) bool, error) {
				return func(string) bool { return denied == nil }, unknown
			},
		})
		synctest.Wait()
		want := func(status int, refreshes bool, paths ...string) {
			t.Helper()
			for _, path := range paths {
				w := get(p, path)
				if got := !strings.Contains(w.Body.String(), `data-refresh="0"`); w.Code != status || got != refreshes {
					t.Errorf("%s: got status %d, which refreshes: %v; want %d, %v", path, w.Code, got, status, refreshes)
				}
			}
		}
		want(http.StatusNotFound, true, "/name?name=bank", "/group?topic=reports&name=nobody")
		unknown = errors.New("no rules yet")
		want(http.StatusServiceUnavailable, true, "/name?name=bank", "/topic?name=reports", groupPath)
		unknown, denied = nil, errors.New("denied")
		want(http.StatusForbidden, false, "/name?name=bank", "/topic?name=reports", groupPath)
	})
}

func TestUsedLinkSaysSo(t *testing.T) {
	inBubble(t, func(t *testing.T, n *consoletest.Node) {
		visitor := &person{t: t}
		visitor.page = n.Serve(visitor.options(console.Options{}))
		synctest.Wait()
		got := textOf(visitor.post("/sign-in", form(get(visitor.page, "/sign-in?ticket=used").Body.String())).Body.String())
		if !strings.Contains(got, "This link is no longer valid") || !strings.Contains(got, "pyro-cluster cluster page") {
			t.Errorf("got %s", got)
		}
		if got := textOf(visitor.post("/sign-in", url.Values{"secret": {"guess"}}).Body.String()); !strings.Contains(got, "not the secret") {
			t.Errorf("got %s", got)
		}
	})
}

func TestRefusedDrainHasChangedNothing(t *testing.T) {
	inBubble(t, func(t *testing.T, n *consoletest.Node) {
		addGroup(n, "bank", fsm.Alive)
		joe := &person{t: t, name: "joe"}
		joe.page = n.Serve(joe.options(console.Options{}))
		synctest.Wait()
		got := textOf(joe.post("/change", form(get(joe.page, "/change?do=drain-member&name=bank&member=1").Body.String())).Body.String())
		if !strings.Contains(got, "Nothing was changed: no other member is ready") {
			t.Errorf("got %s", got)
		}
	})
}
