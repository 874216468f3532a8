package main

import (
	"bufio"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/tier"
)

const walletScript = `
import sys, threading
from decimal import Decimal
import pyro_cluster as pc

@pc.typed
class Wallet:
    def __init__(self):
        self.last = ""

    def pay(self, amount: Decimal, rate: float, other, fees: dict[str, list[Decimal]] = {}) -> str:
        return f"{amount} {rate!r} {other!r} {fees}"

    def check(self, amount: Decimal, rate: float) -> None:
        if (str(amount), repr(rate)) != ("1.10", "1.1"):
            raise ValueError(f"got {amount} and {rate!r}")

    @property
    def limit(self) -> Decimal:
        return Decimal(self.last)

    @limit.setter
    def limit(self, value: Decimal) -> None:
        self.last = str(value)

with pc.Server("wallet", Wallet(), cluster=sys.argv[1], host="127.0.0.1", replicated=sys.argv[2] == "replicated"):
    print("serving", flush=True)
    threading.Event().wait()
`

func TestDecimalsKeepTheirDigits(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	for _, kind := range []string{"stateless", "replicated"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			node := start(t, oneNode(filepath.Join(t.TempDir(), "data"))...)
			uri := uriOf(t, node.line("URI = "))
			node.line("ready")
			ns := join(uri.Host, uri.Port)
			wallet := exec.CommandContext(t.Context(), e2e.Python(t), "-c", walletScript, ns, kind)
			wallet.Stderr = t.Output()
			out, err := wallet.StdoutPipe()
			if err == nil {
				err = wallet.Start()
			}
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = wallet.Wait() }) // the end of the test kills it
			if _, err := bufio.NewReader(out).ReadString('\n'); err != nil {
				t.Fatal(err)
			}
			run := func(args ...string) string {
				t.Helper()
				r := cli(t, append(args, "--ns", ns, "--timeout", "1m")...)
				if r.code != env.ExitOK {
					t.Errorf("%q: exit %d, %s", args, r.code, r.stderr)
				}
				return strings.TrimSpace(r.stdout)
			}
			for _, serializer := range []string{"msgpack", "serpent", "marshal", "json"} {
				got := run("call", "PYRONAME:wallet", "pay", "1.000000000000000001", "1.10", "[1e3]", "--kw", `fees={"a": [-1.10, 1.1, 1.100]}`, "--serializer", serializer)
				if want := "1.000000000000000001 1.1 [1000.0] {'a': [Decimal('-1.10'), Decimal('1.1'), Decimal('1.100')]}"; got != want {
					t.Errorf("%s: got %s, want %s", serializer, got, want)
				}
			}
			run("call", "PYRONAME:wallet", "limit", "2.50", "--attr")
			if got := run("call", "PYRONAME:wallet", "limit", "--attr"); got != "2.50" {
				t.Errorf("the attribute is %s, want 2.50", got)
			}
			for _, client := range []string{"go", "python-threads", "python-asyncio"} {
				run("loadtest", "run", "--call", "PYRONAME:wallet check 1.10 1.10", "--client", client, "--python", e2e.Python(t),
					"--duration", "200ms", "--warmup", "0s", "--callers", "1", "--slo", "errors=0")
			}
		})
	}
}
