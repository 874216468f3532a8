package interop

import (
	"net/netip"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// ledger takes values of Python that have a type of their own in Go.
type ledger struct{}

type entry struct{ Amount int }

func (ledger) Put(a netip.Addr) string                  { return a.String() }
func (ledger) Route(p netip.Prefix) string              { return p.String() }
func (ledger) Enter(e entry) int                        { return e.Amount }
func (ledger) Echo(v python.Ordered) python.Ordered     { return v }
func (ledger) Columns(d python.Dict) any                { return d[0].Key }
func (ledger) Testargs(x any, args ...any) python.Tuple { return python.Tuple{x, args} }
func (ledger) Options(k python.Kwargs) python.Kwargs    { return k }
func (ledger) Spiral() complex128                       { return 1i }

// TestKeptValues passes what arrived as nothing, or in another order, once.
func TestKeptValues(t *testing.T) {
	t.Parallel()
	d := serve(t, core.DaemonOptions{}, func(d *core.Daemon) error {
		_, err := d.Register("ledger", ledger{}, expose.Options{})
		return err
	})
	const program = `import ipaddress, sys, Pyro5.api, Pyro5.errors
class Wrong:
    def __init__(self): self.sum = 3
for name in ["serpent", "json", "msgpack", "marshal"]:
    with Pyro5.api.Proxy(sys.argv[1]) as p:
        p._pyroSerializer = name
        assert p.put(ipaddress.ip_address("10.0.0.1")) == "10.0.0.1"
        assert p.put(ipaddress.ip_address("fe80::1")) == "fe80::1"
        assert p.put("::1") == "::1"
        if name != "marshal":  # which cannot send it
            assert p.route(ipaddress.ip_network("10.0.0.0/8")) == "10.0.0.0/8"
        for wrong in Wrong(), {"sum": 3}:
            try: print(p.enter(wrong))
            except TypeError as x: assert "sum" in str(x) and "amount" in str(x), x
        table = {"z": 1, "a": {"y": 2, "b": 3}}
        assert repr(p.echo(table)) == repr(table), (name, p.echo(table))
        assert p.columns(table) == "z"
        assert list(p.testargs(1, 2, 3, a=4)) == [1, [2, 3, {"a": 4}]], p.testargs(1, 2, 3, a=4)
        assert p.options(b=1, a=None) == {"b": 1, "a": None} and p.options() == {}
        if name == "json":
            try: print(p.spiral())
            except Pyro5.errors.SerializeError as x: assert "spiral" in str(x), x
print("done")`
	stdout, stderr, code := run(t, nil, "", "-c", program, d.URI("ledger").String())
	if stdout != "done\n" || code != 0 {
		t.Errorf("printed %q, exit code %d, stderr:\n%s", stdout, code, stderr)
	}
}
