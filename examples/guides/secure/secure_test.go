package secure_test

import (
	"bufio"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core/certs"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testcert"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/tier"
	"github.com/pyro-cluster/pyro-cluster/server"
	"github.com/pyro-cluster/pyro-cluster/server/servertest"
)

// rules are the ACL of the example.  docs/go/calls.md shows those of bank and joe.
const rules = `rules:
  - {who: ann, may: all}
  - {who: bank, may: "register:bank"}
  - {who: joe, may: ["lookup:bank", "call:bank.deposit"]}
`

// TestGuide runs the two programs of docs/go/calls.md, and expects the output that the page shows.
func TestGuide(t *testing.T) {
	tier.Long(t)
	bin := t.TempDir()
	build := exec.CommandContext(t.Context(), "go", "build", "-o", bin, "./server", "./client")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("go build: %v\n%s", err, out)
	}
	pki := issue(t, "n1", "bank", "ann", "joe")
	node := startNode(t, pki)
	commandOf := func(user, program string) *exec.Cmd {
		cmd := exec.CommandContext(t.Context(), filepath.Join(bin, program))
		cmd.Env = []string{
			"PCLUSTER_NS=" + node,
			"PCLUSTER_TLS_CA=" + filepath.Join(pki, "ca.pem"),
			"PCLUSTER_TLS_CERT=" + filepath.Join(pki, user+".pem"),
			"PCLUSTER_TLS_KEY=" + filepath.Join(pki, user+".key"),
		}
		return cmd
	}
	startServer(t, commandOf("bank", "server"))

	for user, want := range map[string]string{
		"joe": "joe has deposited 10\ndenied: PermissionError: joe may not call:bank.freeze (no rule allows it)\n",
		"ann": "ann has deposited 10\nann has frozen the account of guido\n",
	} {
		out, err := commandOf(user, "client").CombinedOutput()
		if err != nil || string(out) != want {
			t.Errorf("the client of %s printed %q (%v), want %q", user, out, err, want)
		}
	}
}

// issue returns a directory with a CA and a certificate for each name, as "pyro-cluster tls" lays it out.
func issue(t *testing.T, names ...string) string {
	t.Helper()
	dir := t.TempDir()
	move := func(file, name string) {
		t.Helper()
		if err := os.Rename(file, filepath.Join(dir, name)); err != nil {
			t.Fatal(err)
		}
	}
	ca := testcert.New(t, "guide")
	move(ca.File, "ca.pem")
	for _, name := range names {
		cert, key := ca.Issue(t, name, "127.0.0.1")
		move(cert, name+".pem")
		move(key, name+".key")
	}
	return dir
}

// startNode starts a node that requires client certificates, and returns its address.
func startNode(t *testing.T, pki string) string {
	t.Helper()
	files, err := certs.Open(certs.Options{
		Cert: filepath.Join(pki, "n1.pem"),
		Key:  filepath.Join(pki, "n1.key"),
		CA:   filepath.Join(pki, "ca.pem"),
	})
	if err != nil {
		t.Fatal(err)
	}
	nodes := servertest.Start(t, 1, func(_ int, cfg *server.Config) {
		cfg.TLS = files.Config
		cfg.DialTLS = files.Config
		cfg.ACL = rules
	})
	return nodes.Addrs()[0]
}

// startServer returns once the program serves.  The end of the test kills it.
func startServer(t *testing.T, cmd *exec.Cmd) {
	t.Helper()
	stderr, err := cmd.StderrPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() }) // its error only says that it was killed
	line, err := bufio.NewReader(stderr).ReadString('\n')
	if want := "INFO serving object=bank uri=PYRO:bank@127.0.0.1:"; !strings.Contains(line, want) {
		t.Fatalf("the server printed %q (%v), want %q", line, err, want)
	}
}
