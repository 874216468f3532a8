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

// shopScript serves an object whose meet fails unless 20 calls are in flight at some time.
const shopScript = `
import collections, sys, threading
import Pyro5.api as pyro

calls, lock = collections.Counter(), threading.Lock()
full = collections.defaultdict(threading.Event)

@pyro.expose
class Shop:
    def meet(self, client):
        with lock:
            calls[client] += 1
            n, event = calls[client], full[client]
        if n > 20:
            event.set()
        if n > 1 and not event.wait(10):  # the first is the preflight
            raise ValueError("too few calls in flight")

    def export(self):
        yield 1

    @pyro.oneway
    def mail(self):
        pass

daemon = pyro.Daemon("127.0.0.1")
pyro.Proxy(sys.argv[1]).register("shop", daemon.register(Shop()))
print("serving", flush=True)
daemon.requestLoop()
`

func TestLoadtestCallWithEachClient(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	node := start(t, oneNode(filepath.Join(t.TempDir(), "data"))...)
	uri := uriOf(t, node.line("URI = "))
	node.line("ready")
	shop := exec.CommandContext(t.Context(), e2e.Python(t), "-c", shopScript, uri.String())
	shop.Stderr = t.Output()
	out, err := shop.StdoutPipe()
	if err == nil {
		err = shop.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = shop.Wait() }) // the end of the test kills it
	if _, err := bufio.NewReader(out).ReadString('\n'); err != nil {
		t.Fatal(err)
	}
	for _, client := range []string{"go", "python-threads", "python-asyncio"} {
		args := func(call string) []string {
			return []string{
				"loadtest", "run", "--call", "PYRONAME:shop " + call, "--ns", join(uri.Host, uri.Port), "--client", client, "--python", e2e.Python(t),
				"--timeout", "1m", "--duration", "1s", "--warmup", "0s", "--callers", "20", "--slo", "errors=0",
			}
		}
		t.Run(client, func(t *testing.T) {
			t.Parallel()
			if r := cli(t, args("meet "+client)...); r.code != env.ExitOK {
				t.Errorf("all callers in flight: exit %d, %s", r.code, r.stderr)
			}
			if r := cli(t, args("export")...); r.code == env.ExitOK || !strings.Contains(r.stderr, "returns an iterator") {
				t.Errorf("a generator: exit %d, %s; want a refusal", r.code, r.stderr)
			}
			if client != "go" {
				return
			}
			if r := cli(t, append(args("mail"), "--rate", "10")...); !strings.Contains(r.stdout, "mail is a one-way method") {
				t.Errorf("a one-way method: exit %d, %s%s; want a warning", r.code, r.stdout, r.stderr)
			}
		})
	}
}

func TestLoadtestRepeatedFlags(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		flags, want []string
	}{
		{[]string{"--call", "PYRONAME:bank open ann", "--call", "PYRONAME:bank close ann"}, []string{"--call", "given twice", "a script"}},
		{[]string{"PYRONAME:bank", "--work", "add", "--work", "echo:1KiB"}, []string{"--work", "given twice", "a mix"}},
		// Each of the conditions is refused, so each has arrived.
		{[]string{"PYRONAME:bank", "--slo", "recovery<1s", "--slo", "", "--slo", "delivery-max<1s"}, []string{"has recovery<1s", "has delivery-max<1s"}},
	} {
		r := cli(t, append([]string{"loadtest", "run", "--ns", "127.0.0.1:1"}, test.flags...)...)
		for _, want := range test.want {
			if r.code != env.ExitUsage || !strings.Contains(r.stderr, want) {
				t.Errorf("%q: exit %d, %q; want a refusal with %q", test.flags, r.code, r.stderr, want)
			}
		}
	}
}
