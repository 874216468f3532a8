//go:build machines

package machines

import (
	"bytes"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/report"
)

const partitionRecipe = "../../../examples/guides/partition.sh"

// startServer starts a test server on the second machine.
func startServer(t *testing.T, args ...string) {
	t.Helper()
	args = append([]string{program, "loadtest", "serve", "--host", addressB}, args...)
	p, err := spawn.Start("server", on(t, addressB, nil, args...))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = p.End(syscall.SIGKILL) })
	if _, err := p.Line(t.Context(), "serving"); err != nil {
		t.Fatal(err)
	}
}

func accepts(address string, timeout time.Duration) bool {
	conn, err := net.DialTimeout("tcp", address, timeout)
	if err == nil {
		conn.Close()
	}
	return err == nil
}

func TestPartitionRecipeSparesSSHAndExpires(t *testing.T) {
	startServer(t, "--alone", "--port", "22") // it stands for sshd
	startServer(t, "--alone", "--port", "7000")
	startNode(t, "--host", addressA)
	recipe := func(args ...string) {
		t.Helper()
		if out, err := Command(addressB, append([]string{partitionRecipe}, args...)...).CombinedOutput(); err != nil {
			t.Fatalf("%q: %v: %s", args, err, out)
		}
	}
	reachesNode := func() bool {
		return Command(addressB, program, "ns", "list", "--ns", addressA, "--timeout", "2s").Run() == nil
	}

	if Command(addressB, partitionRecipe, "cut", "0").Run() == nil {
		t.Error("a partition that never ends was accepted")
	}
	recipe("cut", "300")
	if accepts(addressB+":7000", time.Second) || reachesNode() {
		t.Error("the machine is not cut off in both directions")
	}
	if !accepts(addressB+":22", time.Minute) {
		t.Error("SSH is cut off")
	}
	recipe("heal")
	recipe("heal") // the load tester also heals after a cut that has failed
	if !accepts(addressB+":7000", time.Minute) || !reachesNode() {
		t.Error("the partition was not healed")
	}

	recipe("cut", "2")
	if !accepts(addressB+":7000", time.Minute) {
		t.Error("the partition did not end by itself")
	}
}

func TestScriptFeelsAPartitionOfItsDeployment(t *testing.T) {
	startNode(t, "--host", addressA)
	startServer(t, "--group", "shop", "--ns", addressA)
	script := filepath.Join(t.TempDir(), "shop_load.py")
	source := `
import pyro_cluster as pc
from pyro_cluster import load

shop = pc.connect().proxy("shop")

@load.task
def who():
    shop.who()
`
	if err := os.WriteFile(script, []byte(source), 0o600); err != nil {
		t.Fatal(err)
	}
	onHost := "ip netns exec {host} " + partitionRecipe
	cmd := exec.Command(program, "loadtest", "run", script, "PYRONAME:shop", "--ns", addressA, "--python", e2e.Python(t), "-o", "json",
		"--rate", "10", "--callers", "200", "--duration", "16s", "--fault", "partition:replica@2s+3s",
		"--fault-exec", "partition="+onHost+" cut 60", "--fault-exec", "heal="+onHost+" heal")
	var stderr bytes.Buffer
	cmd.Env, cmd.Stderr = append(os.Environ(), "PYTHONPATH=../../../python"), &stderr
	out, _ := cmd.Output() // a busy machine may miss the rate
	rep, err := report.Read(bytes.NewReader(out))
	if err != nil {
		t.Fatalf("%v: %s", err, &stderr)
	}
	hasRecovered := rep.Phases[len(rep.Phases)-1].Good > 0
	if rep.CutShort || rep.Target.Proxied || rep.Total.GapMS < 2500 || !hasRecovered {
		t.Errorf("got a gap of %v ms, and want 3 s with answers after it: %s", rep.Total.GapMS, &stderr)
	}
}
