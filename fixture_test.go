package pyrocluster_test

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	pc "github.com/pyro-cluster/pyro-cluster"
	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/auth"
	"github.com/pyro-cluster/pyro-cluster/core/certs"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testcert"
	"github.com/pyro-cluster/pyro-cluster/replica"
	"github.com/pyro-cluster/pyro-cluster/server"
	"github.com/pyro-cluster/pyro-cluster/server/servertest"
)

// TestMain hides the developer's own settings.  The tests set variables, so they do not run side by side.
func TestMain(m *testing.M) {
	for _, entry := range os.Environ() {
		if name, _, _ := strings.Cut(entry, "="); strings.HasPrefix(name, "PCLUSTER_") || strings.HasPrefix(name, "PYRO_") || name == "POD_IP" {
			os.Unsetenv(name)
		}
	}
	slog.SetDefault(slog.New(slog.DiscardHandler))
	m.Run()
}

type Bank struct{ Accounts map[string]int }

func newBank() *Bank { return &Bank{Accounts: map[string]int{}} }

// Deposit refuses an overdraft only after it has changed the account.
func (b *Bank) Deposit(who string, n int) (int, error) {
	b.Accounts[who] += n
	if b.Accounts[who] < 0 {
		return 0, python.ValueError.New("overdrawn")
	}
	return b.Accounts[who], nil
}

func (b *Bank) Balance(who string) int { return b.Accounts[who] }

type Teller struct{}

func (Teller) Who(ctx context.Context) string { return core.CallInfoFrom(ctx).Principal }
func (Teller) Freeze()                        {}

// serve returns once the server has joined.  stop returns the error of Serve, which must be nil if the test does not ask.
func serve(t *testing.T, name string, object any, opts pc.Options) (uri python.URI, stop func() error) {
	t.Helper()
	joined, ended := make(chan python.URI, 1), make(chan error, 1)
	adjust := opts.Adjust
	opts.Adjust = func(o *replica.Options) {
		if adjust != nil {
			adjust(o)
		}
		o.Ready = func(uris map[string]python.URI) { joined <- uris[name] }
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(t.Context()))
	go func() { ended <- pc.Serve(ctx, name, object, opts) }()
	stop = sync.OnceValue(func() error {
		cancel()
		return <-ended
	})
	select {
	case uri = <-joined:
	case err := <-ended:
		cancel()
		t.Fatalf("Serve ended at its start: %v", err)
	}
	t.Cleanup(func() {
		if err := stop(); err != nil {
			t.Errorf("Serve of %s: %v", name, err)
		}
	})
	return uri, stop
}

func connect(t *testing.T) *pc.Cluster {
	t.Helper()
	cluster, err := pc.Connect(t.Context(), pc.ConnectOptions{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cluster.Close() })
	return cluster
}

// startNode starts a cluster of one node, and names it in the environment.
func startNode(t *testing.T, configure ...func(int, *server.Config)) *servertest.Node {
	t.Helper()
	node := servertest.Start(t, 1, configure...).Nodes()[0]
	t.Setenv("PCLUSTER_NS", node.Addr())
	return node
}

// secured is a cluster with TLS, secrets and an ACL.
type secured struct {
	ca      *testcert.Authority
	secrets string // the file of the node
}

const rules = `rules:
  - {who: teller, may: ["register:teller", "lookup:teller"]}
  - {who: joe, may: ["lookup:*", "call:teller.who"]}
`

func secretOf(user, generation string) string {
	return user + ":" + generation + "-0123456789abcdef-" + user
}

// startSecured starts a node that requires a secret, and certificates too unless it only verifies those of servers.
func startSecured(t *testing.T, requiresCertificates bool) *secured {
	t.Helper()
	s := &secured{ca: testcert.New(t, "ca"), secrets: filepath.Join(t.TempDir(), "secrets")}
	replace(t, s.secrets, secretOf("teller", "old")+"\n"+secretOf("joe", "old"))
	check, err := auth.SecretFile(s.secrets)
	if err != nil {
		t.Fatal(err)
	}
	cert, key := s.ca.Issue(t, "node", "127.0.0.1", "localhost")
	dialing := openCerts(t, certs.Options{Cert: cert, Key: key, CA: s.ca.File})
	listening := dialing
	if !requiresCertificates {
		listening = openCerts(t, certs.Options{Cert: cert, Key: key})
	}
	startNode(t, func(_ int, c *server.Config) {
		c.TLS, c.DialTLS, c.Secret, c.ACL = listening.Config, dialing.Config, check, rules
	})
	t.Setenv("PCLUSTER_TLS_CA", s.ca.File)
	return s
}

// become puts the credentials of a user into the environment, and returns their files.
func (s *secured) become(t *testing.T, user string) (pair, secret string) {
	t.Helper()
	dir := t.TempDir()
	pair, secret = filepath.Join(dir, "pair.pem"), filepath.Join(dir, "secret")
	s.issue(t, user, pair)
	replace(t, secret, secretOf(user, "old"))
	t.Setenv("PCLUSTER_TLS_CERT", pair)
	t.Setenv("PCLUSTER_TLS_KEY", pair)
	t.Setenv("PCLUSTER_SECRET_FILE", secret)
	return pair, secret
}

// issue writes a new certificate and its key into one file.
func (s *secured) issue(t *testing.T, user, pair string) {
	t.Helper()
	cert, key := s.ca.Issue(t, user, "127.0.0.1", "localhost")
	var text []byte
	for _, file := range []string{cert, key} {
		part, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		text = append(text, part...)
	}
	replace(t, pair, string(text))
}

func openCerts(t *testing.T, opts certs.Options) *certs.Files {
	t.Helper()
	files, err := certs.Open(opts)
	if err != nil {
		t.Fatal(err)
	}
	return files
}

// replace writes a file atomically.
func replace(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path+".new", []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(path+".new", path); err != nil {
		t.Fatal(err)
	}
}

// get returns the status and the body of a path, or the error as the body.
func get(port int, path string) (status int, body string) {
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: 10 * time.Second}
	reply, err := client.Get(fmt.Sprintf("http://127.0.0.1:%d%s", port, path))
	if err != nil {
		return 0, err.Error()
	}
	defer reply.Body.Close()
	text, _ := io.ReadAll(reply.Body) // a short body fails the comparison
	return reply.StatusCode, string(text)
}

func awaitHTTP(t *testing.T, port int, path string, wantStatus int, wantText string) {
	t.Helper()
	eventually(t, func() error {
		if status, body := get(port, path); status != wantStatus || !strings.Contains(body, wantText) {
			return fmt.Errorf("%s: got %d %q, want %d with %q", path, status, body, wantStatus, wantText)
		}
		return nil
	})
}

func eventually(t *testing.T, check func() error) {
	t.Helper()
	for end := time.Now().Add(30 * time.Second); ; time.Sleep(10 * time.Millisecond) {
		err := check()
		if err == nil {
			return
		}
		if time.Now().After(end) {
			t.Fatal(err)
		}
	}
}
