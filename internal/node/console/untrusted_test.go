package console_test

import (
	"html"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/node/console"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/consoletest"
)

func TestCommandsAreQuoted(t *testing.T) {
	inBubble(t, func(t *testing.T, n *consoletest.Node) {
		p := n.Serve(console.Options{Events: &speaker{}, Who: func(*http.Request) string { return "joe" }})
		synctest.Wait()
		offered := func(path string, query url.Values) string {
			return html.UnescapeString(regexp.MustCompile(`pyro-cluster (ns|events) [^<]*`).FindString(get(p, path+"?"+query.Encode()).Body.String()))
		}
		for name, want := range map[string]string{
			"bank.eu-1": "pyro-cluster ns remove bank.eu-1",
			"a b; c":    "pyro-cluster ns remove 'a b; c'",
			"it's $x":   `pyro-cluster ns remove 'it'"'"'s $x'`,
			"--prefix":  "pyro-cluster ns remove -- --prefix",
			"a\nb":      "",
			`a\`:        "",
		} {
			n.Do(fsm.Command{Kind: fsm.KindRegister, Name: name, URI: "PYRO:x@h:1"})
			if got := offered("/change", url.Values{"do": {"unregister"}, "name": {name}}); got != want {
				t.Errorf("%q: got %q, want %q", name, got, want)
			}
		}
		n.Do(fsm.Command{Kind: fsm.KindJoin, Name: "g h", Member: fsm.Member{ID: "a;b", URI: "PYRO:a@h:1"}})
		if got, want := offered("/change", url.Values{"do": {"leave"}, "name": {"g h"}, "member": {"a;b"}}), "pyro-cluster ns leave 'g h' 'a;b'"; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
		if got, want := offered("/topic", url.Values{"name": {"a;b"}}), "pyro-cluster events sub 'a;b'"; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

func TestNamesCannotReorderText(t *testing.T) {
	inBubble(t, func(t *testing.T, n *consoletest.Node) {
		const name = "a\u202eb\u2028c"
		n.Do(fsm.Command{Kind: fsm.KindRegister, Name: name, URI: "PYRO:x@h:1"})
		p := n.Serve(console.Options{Who: func(*http.Request) string { return "joe" }})
		synctest.Wait()
		page := get(p, "/change?"+url.Values{"do": {"unregister"}, "name": {name}}.Encode()).Body.String()
		if text := textOf(page); strings.Contains(text, "\u202e") || !strings.Contains(text, "a\ufffdb\ufffdc") {
			t.Errorf("got the text %+q", text)
		}
		if !strings.Contains(page, `value="`+name+`"`) {
			t.Errorf("the form has lost the name: %+q", page)
		}
	})
}
