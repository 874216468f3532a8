package interop

import (
	"fmt"
	"strconv"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/acl"
	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/auth"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/naming"

	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testcert"
)

type rightsBank struct{}

func (rightsBank) Deposit(n int) int { return 2 * n }
func (rightsBank) Close() string     { return "closed" }

// TestPythonRights has a stock client with a certificate do what rules allow it, and try what they
// do not.
func TestPythonRights(t *testing.T) {
	t.Parallel()
	ca := testcert.New(t, "ca")
	cert, key := ca.Issue(t, "node", "localhost", "127.0.0.1")
	files := tlsFiles(t, cert, key, ca.File)
	const rules = `rules:
  - who: node
    may: all
  - who: joe
    may: ["lookup:bank", "register:mine", "lookup:mine", "call:bank.deposit"]
`
	guard := acl.NewGuard(func() (string, uint64) { return rules, 1 }, acl.GuardOptions{})
	n := startNodeGuarded(t, core.DaemonOptions{TLS: files.Server(), ValidateHandshake: auth.Require(auth.Named)}, core.ProxyOptions{TLSSource: files.Config}, guard)
	bank := serve(t, core.DaemonOptions{}, func(d *core.Daemon) error {
		_, err := d.Register("bank", rightsBank{}, expose.Options{})
		return err
	})
	c, err := naming.NewClient([]string{n.address()}, naming.ClientOptions{Proxy: core.ProxyOptions{TLSSource: files.Config}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for _, name := range []string{"bank", "vault"} {
		if err := c.Register(patient(t), name, bank.URI("bank"), naming.RegisterOptions{}); err != nil {
			t.Fatal(err)
		}
	}

	joe, joeKey := ca.Issue(t, "joe")
	got, stderr, _ := run(t, pythonTLS("CLIENT", joe, joeKey, ca.File), "", script(t, "rights_client.py"), n.address())
	want := `lookup -> bank
lookup of another -> builtins.PermissionError joe may not lookup:vault (no rule allows it)
list -> ['Pyro.NameServer', 'bank']
register -> None
register another -> builtins.PermissionError joe may not register:bank (no rule allows it)
remove -> builtins.PermissionError joe may not remove:mine (no rule allows it)
call -> 14
call of another method -> builtins.PermissionError joe may not call:bank.close (no rule allows it)
call again -> 16
two methods in a request -> builtins.PermissionError joe may not call:bank.close (no rule allows it)
a batch in the name of another method -> builtins.PermissionError joe may not call:bank.close (no rule allows it)
a batch by serpent -> [2, 4]
a batch by json -> [2, 4]
a batch by msgpack -> [2, 4]
`
	if got != want {
		t.Errorf("got\n%s\nwant\n%s\nstderr %s", got, want, stderr)
	}
}

// BenchmarkRights has two stock clients call in turns: one without TLS and rules, and one with
// both.
func BenchmarkRights(b *testing.B) {
	ca := testcert.New(b, "ca")
	cert, key := ca.Issue(b, "server", "localhost", "127.0.0.1")
	joe, joeKey := ca.Issue(b, "joe")
	guard := acl.NewGuard(func() (string, uint64) {
		return `rules: [{who: ann, may: all}, {who: joe, may: ["lookup:bank", "call:bank.deposit"]}]`, 1
	}, acl.GuardOptions{})
	serveBank := func(opts core.DaemonOptions, object expose.Options) string {
		return serve(b, opts, func(d *core.Daemon) error {
			_, err := d.Register("bank", rightsBank{}, object)
			return err
		}).URI("bank").String()
	}
	clients := []*process{
		start(b, nil, "rights_speed.py", serveBank(core.DaemonOptions{}, expose.Options{})),
		start(b, pythonTLS("CLIENT", joe, joeKey, ca.File), "rights_speed.py", serveBank(
			core.DaemonOptions{TLS: tlsFiles(b, cert, key, ca.File).Server(), ValidateHandshake: auth.Require(auth.Named)},
			expose.Options{Intercept: guard.Intercept("bank")})),
	}
	var calls [2]float64
	for _, c := range clients {
		c.expect(b, "ready")
	}
	for b.Loop() {
		for i, c := range clients {
			fmt.Fprintln(c.stdin, "0.2")
			n, err := strconv.ParseFloat(c.expect(b, "calls"), 64)
			if err != nil {
				b.Fatal(err)
			}
			calls[i] += n
		}
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(calls[0]/float64(b.N)/0.2, "plain-calls/s")
	b.ReportMetric(calls[1]/float64(b.N)/0.2, "calls/s")
	b.ReportMetric(calls[1]/calls[0], "ratio")
}
