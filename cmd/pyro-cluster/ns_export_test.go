package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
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
	if r.code != exitFailed || !strings.Contains(r.stdout, "1 more") || !strings.Contains(r.stderr, "till is registered as PYRO:other@") {
		t.Errorf("repeated: exit %d, %s%s", r.code, r.stdout, r.stderr)
	}
	if r := cliInput(t, exported, "ns", "import", "-", "--force", "--ns", other); r.code != exitOK {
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
		if r := cliInput(t, input, "ns", "import", "-"); r.code != exitFailed || !strings.Contains(r.stderr, says) {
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
