package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

func TestExportAndImport(t *testing.T) {
	t.Parallel()
	_, ns := startNode(t, t.TempDir())
	must(t, "ns", "register", "shop.bank", "PYRO:bank@localhost:7000", "--tag", "open", "--ns", ns)
	must(t, "ns", "register", "till", "PYRO:till@localhost:7001", "--tag", "group:tills", "--ns", ns)
	must(t, "ns", "join", "tills", "PYRO:till@localhost:7002", "--member", "t2", "--zone", "east", "--weight", "3", "--ns", ns)
	must(t, "ns", "set-metadata", "tills", "fast", "--ns", ns)
	exported := must(t, "ns", "export", "--ns", ns)
	const want = `{"name":"shop.bank","uri":"PYRO:bank@localhost:7000","tags":["open"]}
{"name":"till","uri":"PYRO:till@localhost:7001","tags":["group:tills"]}
{"name":"tills","tags":["fast"],"members":[{"member":"t2","uri":"PYRO:till@localhost:7002","zone":"east","weight":3}]}`
	if exported != want {
		t.Errorf("export: got\n%s\nwant\n%s", exported, want)
	}

	_, other := startNode(t, t.TempDir())
	file := filepath.Join(t.TempDir(), "names")
	if err := os.WriteFile(file, []byte(exported), 0o600); err != nil {
		t.Fatal(err)
	}
	if got := must(t, "ns", "import", file, "--ns", other); got != "registered 2 names and 1 group" {
		t.Errorf("import: got %s", got)
	}
	if got := must(t, "ns", "export", "--ns", other); got != want {
		t.Errorf("export of the import: got\n%s", got)
	}

	// What is there stays, and the import can be repeated.
	must(t, "ns", "register", "till", "PYRO:other@localhost:7001", "--force", "--ns", other)
	r := cliInput(t, exported, "ns", "import", "-", "--ns", other)
	if r.code != env.ExitFailed || !strings.Contains(r.stdout, "1 more") || !strings.Contains(r.stderr, "till is registered as PYRO:other@") {
		t.Errorf("repeated: exit %d, %s%s", r.code, r.stdout, r.stderr)
	}
	if r := cliInput(t, exported, "ns", "import", "-", "--force", "--ns", other); r.code != env.ExitOK {
		t.Errorf("with --force: exit %d, %s", r.code, r.stderr)
	}
	if got := must(t, "ns", "export", "--ns", other); got != want {
		t.Errorf("after --force: got\n%s", got)
	}

	// A single name from a backup.
	backup := filepath.Join(t.TempDir(), "backup")
	must(t, "backup", "save", backup, "--ns", other)
	if got := must(t, "ns", "export", "--backup", backup, "--prefix", "shop."); !strings.HasPrefix(want, got+"\n") {
		t.Errorf("from a backup: got %s", got)
	}
}

func TestImportStock(t *testing.T) {
	t.Parallel()
	_, ns := startNode(t, t.TempDir())
	if got := must(t, "ns", "import", "../../internal/cli/pyrodb/testdata/pyro5.sqlite", "--ns", ns); got != "registered 136 names and 0 groups" {
		t.Errorf("got %s", got)
	}
	if got := must(t, "ns", "lookup", "name001", "--ns", ns, "-o", "json"); !strings.Contains(got, "PYRO:obj1@localhost:7001") || !strings.Contains(got, "tag1") {
		t.Errorf("lookup: got %s", got)
	}
}

func TestImportErrors(t *testing.T) {
	t.Parallel()
	for input, says := range map[string]string{
		`{"name":"a","uri":"PYRO:a@h:1"}` + "\nnames": "line 2: ",
		`{"uri":"PYRO:a@h:1"}`:                        "line 1: want a name",
	} {
		if r := cliInput(t, input, "ns", "import", "-"); r.code != env.ExitFailed || !strings.Contains(r.stderr, says) {
			t.Errorf("%q: exit %d, %s", input, r.code, r.stderr)
		}
	}
}

func TestImportFromPipe(t *testing.T) {
	t.Parallel()
	_, ns := startNode(t, t.TempDir())
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	fmt.Fprintln(w, `{"name":"a","uri":"PYRO:a@localhost:1"}`)
	w.Close()
	if got := must(t, "ns", "import", fmt.Sprint("/dev/fd/", r.Fd()), "--ns", ns); got != "registered 1 name and 0 groups" {
		t.Errorf("got %s", got)
	}
}

func TestImportIntoExistingGroups(t *testing.T) {
	t.Parallel()
	_, ns := startNode(t, t.TempDir())
	must(t, "ns", "join", "bank", "PYRO:a@localhost:1", "--ns", ns)
	must(t, "ns", "set-metadata", "bank", "prod", "--ns", ns)
	// The export names the active member, which would change as soon as a probe finds that one dead.
	d, err := core.Listen("localhost:0", core.DaemonOptions{})
	if err != nil {
		t.Fatal(err)
	}
	serveUntilEnd(t, d)
	active, err := d.Register("a", new(desks), expose.Options{})
	if err != nil {
		t.Fatal(err)
	}
	must(t, "ns", "join", "pair", active.String(), "--ns", ns)
	must(t, "ns", "join", "pair", "PYRO:a@localhost:2", "--style", "primary", "--ns", ns)
	before := must(t, "ns", "export", "--ns", ns)
	for _, tt := range []struct {
		input string
		code  int
	}{
		{before, env.ExitOK},
		{`{"name":"bank","tags":["prod","prod"]}`, env.ExitOK},
		{`{"name":"pair","members":[{"uri":"` + active.String() + `"}]}`, env.ExitFailed},
		{`{"name":"old","uri":"PYRO:a@localhost:9","tags":["group:bank:primary"]} {"name":"bank","tags":["test"]}`, env.ExitFailed},
	} {
		r := cliInput(t, tt.input, "ns", "import", "-", "--ns", ns)
		if after := must(t, "ns", "export", "--ns", ns); r.code != tt.code || after != before {
			t.Errorf("%s: exit %d, %s, and left\n%s", tt.input, r.code, r.stderr, after)
		}
	}
}

func TestImportVerdictIgnoresOrderOfMembers(t *testing.T) {
	t.Parallel()
	_, ns := startNode(t, t.TempDir())
	for tags, want := range map[string]int{`[]`: env.ExitOK, `["prod"]`: env.ExitFailed} {
		line := `{"name":"g","tags":` + tags + `,"members":[{"member":"a","uri":"PYRO:a@localhost:1"},{"member":"b","uri":"PYRO:b@localhost:1"}]}`
		for _, gone := range []string{"a", "b"} {
			cliInput(t, line, "ns", "import", "-", "--ns", ns)
			must(t, "ns", "leave", "g", gone, "--ns", ns)
			r := cliInput(t, line, "ns", "import", "-", "--ns", ns)
			isBack := strings.Contains(must(t, "ns", "export", "--ns", ns), "PYRO:"+gone)
			if r.code != want || isBack != (want == env.ExitOK) {
				t.Errorf("tags %s, without %s: got %+v, and the member is back: %t", tags, gone, r, isBack)
			}
			must(t, "ns", "remove", "g", "--ns", ns)
		}
	}
}

func TestImportAfterServersWithLeases(t *testing.T) {
	t.Parallel()
	_, ns := startNode(t, t.TempDir())
	c, err := naming.NewClient([]string{ns}, naming.ClientOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	lease, err := c.Grant(t.Context(), time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	uri, _ := env.ParseURI("PYRO:a@localhost:1")
	if _, err := c.Join(t.Context(), "shop", uri, naming.JoinOptions{Lease: lease}); err != nil {
		t.Fatal(err)
	}
	must(t, "ns", "set-metadata", "shop", "contract:new", "--ns", ns)
	const line = `{"name":"shop","tags":["contract:old","prod"],"members":[{"member":"static","uri":"PYRO:a@localhost:2"}]}`
	r := cliInput(t, line, "ns", "import", "-", "--ns", ns)
	got := must(t, "ns", "export", "--ns", ns)
	if r.code != env.ExitOK || !strings.Contains(got, `["contract:new","prod"]`) || !strings.Contains(got, "static") {
		t.Errorf("exit %d, %s, and left %s", r.code, r.stderr, got)
	}
}

func TestImportKeepsActiveMember(t *testing.T) {
	t.Parallel()
	_, from := startNode(t, t.TempDir())
	_, to := startNode(t, t.TempDir())
	d, err := core.Listen("localhost:0", core.DaemonOptions{})
	if err != nil {
		t.Fatal(err)
	}
	serveUntilEnd(t, d)
	add := func(way, group, member string) {
		uri, err := d.Register(group+member, new(desks), expose.Options{})
		if err != nil {
			t.Fatal(err)
		}
		if way == "tag" {
			must(t, "ns", "register", group+member, uri.String(), "--tag", "group:"+group+":primary", "--ns", from)
		} else {
			must(t, "ns", "join", group, uri.String(), "--member", group+member, "--style", "primary", "--ns", from)
		}
	}
	groups := []string{"join-join", "join-tag", "tag-join", "tag-tag"}
	for _, group := range groups {
		active, standby, _ := strings.Cut(group, "-")
		add(active, group, ".main")
		add(standby, group, ".backup")
		must(t, "ns", "set-metadata", group, "prod", "--ns", from)
	}
	exported := must(t, "ns", "export", "--ns", from)
	for range 2 {
		if r := cliInput(t, exported, "ns", "import", "-", "--ns", to); r.code != env.ExitOK {
			t.Fatalf("import: %+v", r)
		}
	}
	for _, group := range groups {
		if got := must(t, "ns", "lookup", group, "--ns", to); !strings.Contains(got, group+".main@") {
			t.Errorf("%s leads to %s, want the member main", group, got)
		}
	}
	if got := must(t, "ns", "export", "--ns", to); got != exported {
		t.Errorf("export of the import: got\n%s\nwant\n%s", got, exported)
	}
}

func TestForcedImportKeepsLastLineOfName(t *testing.T) {
	t.Parallel()
	_, ns := startNode(t, t.TempDir())
	const lines = `{"name":"main","uri":"PYRO:main@localhost:1","tags":["group:g:primary"]}
{"name":"spare","uri":"PYRO:first@localhost:1","tags":["group:g:primary"]}
{"name":"spare","uri":"PYRO:last@localhost:1","tags":[]}
`
	if r := cliInput(t, lines, "ns", "import", "-", "--force", "--ns", ns); r.code != env.ExitOK {
		t.Fatalf("import: %+v", r)
	}
	if got := must(t, "ns", "lookup", "spare", "--ns", ns); !strings.Contains(got, "PYRO:last@") {
		t.Errorf("got %s, want the URI of the last line", got)
	}
}
