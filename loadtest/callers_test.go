package loadtest

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/openfiles"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/tier"
)

func TestDefaultCallers(t *testing.T) {
	t.Parallel()
	script := fileWith(t, "load.py", "")
	for scenario, want := range map[string]int{
		"":                                   64,
		"rate: 1":                            64,
		"rate: 10":                           110,
		"rate: 10, callers: 3":               3,
		"rate: 100, timeout: 2s":             220,
		"rate: '10:1s,20:1s,5:1s'":           220,
		"rate: 1000":                         5000,
		"rate: 1000, client: python-threads": 250,
		"rate: 1000, baseline: pyro5":        64,
		"rate: 1000, replicated: true":       64,
		"rate: 1, spike: 20@1s+1s, slo: recovery<5s":                220,
		fmt.Sprintf("rate: 1000, script: %q", script):               250,
		fmt.Sprintf("rate: 1000, script: %q, processes: 2", script): 500,
	} {
		s, err := scenarioOf(t, "{target: 'PYRONAME:bank', "+scenario+"}")
		if err != nil {
			t.Fatal(err)
		}
		if files := openfiles.Current(); files > 0 {
			want = min(want, max(int(files)/4, 64))
		}
		if c, err := s.Config(asText); err != nil {
			t.Errorf("%s: %v", scenario, err)
		} else if c.Callers != want {
			t.Errorf("%s: %d callers, want %d", scenario, c.Callers, want)
		}
	}
}

func TestDefaultCallersFitTheFileLimit(t *testing.T) {
	t.Parallel()
	c := &Config{Settings: Defaults()}
	for files, want := range map[openfiles.Limit]int{0: 5000, 1024: 256, 100: 64} {
		if got := c.callersFor(1000, files); got != want {
			t.Errorf("with %d files: %d callers, want %d", files, got, want)
		}
	}
}

// A stock server refuses connections beyond its threads.
func TestDefaultCallersSpareAStockServer(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	dir := t.TempDir()
	if err := writeScripts(dir); err != nil {
		t.Fatal(err)
	}
	stock, err := spawn.StartSupervised("stock", exec.Command(e2e.Python(t), filepath.Join(dir, scriptServant), "--member", "stock"))
	if err != nil {
		t.Fatal(err)
	}
	defer stock.End(syscall.SIGKILL)
	stockURI, err := stock.Line(t.Context(), "serving")
	if err != nil {
		t.Fatal(err)
	}
	for _, test := range []struct {
		target, spawn string
		want          int
	}{
		{target: stockURI, want: 64},
		{target: serveAlone(t, "").String(), want: 220},
		{spawn: "nodes=1,python=1,library=pyro_cluster", want: 220},
	} {
		rep, _ := runOf(t, config(t, func(s *Settings) {
			s.Target, s.Spawn, s.Python, s.Rate, s.Duration = test.target, test.spawn, e2e.Python(t), "20", 200*time.Millisecond
		}))
		if rep.Load.Callers != test.want {
			t.Errorf("%s%s: %d callers, want %d", test.target, test.spawn, rep.Load.Callers, test.want)
		}
	}
}

const stockServer = `
import Pyro5.api
daemon = Pyro5.api.Daemon()
Pyro5.api.locate_ns().register("shop", daemon.register(Pyro5.api.expose(type("Shop", (), {"ping": lambda self: None}))))
daemon.requestLoop()
`

func TestDefaultCallersOfAScriptSpareAStockServer(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	script := fileWith(t, "load.py", "from pyro_cluster import load\n@load.task\ndef rest(): pass\n")
	for source, want := range map[string]int{
		stockServer: 64,
		"import pyro_cluster as pc\nclass Shop:\n    def ping(self): pass\npc.serve('shop', Shop())": 220,
	} {
		rep, _ := runOf(t, config(t, func(s *Settings) {
			s.Script, s.Python, s.Rate, s.Duration = script, e2e.Python(t), "20", 200*time.Millisecond
			s.Spawn, s.Commands = "nodes=1,shop=1", []string{"shop=" + e2e.Python(t) + " " + fileWith(t, "shop.py", source)}
		}))
		if rep.Load.Callers != want {
			t.Errorf("%d callers, want %d, for\n%s", rep.Load.Callers, want, source)
		}
	}
}

// The one caller is too few for the rate, and as many as the run needs would be too many for the server.
func TestAdviceOnCallersMindsAStockServer(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	script := fileWith(t, "load.py", "import time\nfrom pyro_cluster import load\n@load.task\ndef rest(): time.sleep(0.5)\n")
	rep, _ := runOf(t, config(t, func(s *Settings) {
		s.Script, s.Python, s.Rate, s.Duration, s.Callers = script, e2e.Python(t), "300", 2*time.Second, 1
		s.Warmup, s.Drain = 0, time.Second
		s.Spawn, s.Commands = "nodes=1,shop=1", []string{"shop=" + e2e.Python(t) + " " + fileWith(t, "shop.py", stockServer)}
	}))
	var text strings.Builder
	if err := rep.WriteText(&text); err != nil {
		t.Fatal(err)
	}
	words := strings.Join(strings.Fields(text.String()), " ")
	advised := strings.Count(words, "give --callers") + strings.Count(words, "raise --callers")
	if advised == 0 || strings.Count(words, "PYRO_THREADPOOL_SIZE") != advised {
		t.Errorf("more callers are advised without more threads:\n%s", &text)
	}
}
