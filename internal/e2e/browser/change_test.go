//go:build browser

package browser

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/chromedp/chromedp/kb"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/node/console"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/consoletest"
)

// TestChange signs in and makes changes, by keys alone.
func TestChange(t *testing.T) {
	n := consoletest.New(t)
	n.Do(fsm.Command{Kind: fsm.KindRegister, Name: "clock", URI: "PYRO:x@h:9"})
	server := httptest.NewServer(n.Serve(console.Options{
		Load: new(consoletest.Load),
		Who: func(r *http.Request) string {
			if c, err := r.Cookie("who"); err == nil {
				return c.Value
			}
			return ""
		},
		SignIn: func(w http.ResponseWriter, _ *http.Request, secret string) error {
			if secret != "sesame" {
				return errors.New("That is not the secret.")
			}
			http.SetCookie(w, &http.Cookie{Name: "who", Value: "joe", HttpOnly: true, SameSite: http.SameSiteStrictMode})
			return nil
		},
		SignOut: func(w http.ResponseWriter, _ *http.Request) { http.SetCookie(w, &http.Cookie{Name: "who", MaxAge: -1}) },
	}))
	t.Cleanup(server.Close)
	browser := launch(t)
	for name, l := range map[string]look{"desk": desk, "night": night, "phone": phone} {
		x := open(t, browser, server.URL, l)
		check := func(page string) {
			t.Helper()
			if poor := eval[[]string](x, contrast); len(poor) > 0 {
				t.Errorf("%s: %s has too little contrast: %s", name, page, strings.Join(poor, "; "))
			}
			if wide := eval[int](x, "document.documentElement.scrollWidth - innerWidth"); wide > 0 {
				t.Errorf("%s: %s is %d pixels wider than the window", name, page, wide)
			}
			x.shot(page + "-" + name)
		}
		x.visit("/change?do=remove-node&node=n3")
		x.signIn("guess")
		x.await(waitTimeout, "[role=alert]", "not the secret")
		check("sign-in")
		x.signIn("sesame")
		x.await(waitTimeout, "h1", "Remove node3 from the cluster?")
		x.await(waitTimeout, "p.danger", "One more failure stops writes.")
		check("change")
		x.visit("/")
		x.await(waitTimeout, "#nodes", "Make leader")
		check("manage")
		x.click("#person button")
		x.await(waitTimeout, "#person", "Sign in")
		x.clean("403")
	}

	x := open(t, browser, server.URL, desk)
	x.visit("/sign-in?next=/name?name=clock")
	x.signIn("sesame")
	x.await(waitTimeout, "h1", "clock")
	x.do("open the question", focusOn(`a[href^="/change"]`))
	x.press(kb.Enter)
	x.await(waitTimeout, "h1", "Unregister clock?")
	x.do("go to the reason", focusOn("#reason"))
	x.press("broken", kb.Tab, kb.Enter)
	x.await(waitTimeout, "#note", "clock is unregistered")
	x.await(waitTimeout, "#history", "broken")
	if n.LocalView().Count() != 0 {
		t.Error("the name is still there")
	}
	if got := n.Done(); !slices.Equal(got, nil) {
		t.Errorf("the cluster was changed: %v", got)
	}
	x.clean()
}

// signIn types a secret into the field that the page has given the focus.  A browser does that
// when it draws the page, which may be after the page has loaded.
func (x *tab) signIn(secret string) {
	x.t.Helper()
	x.await(waitTimeout, "input[autofocus]:focus", "")
	x.press(secret, kb.Enter)
}
