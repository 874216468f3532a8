package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/spf13/cobra"
)

// TestPortsOfFirstRelease: a node that e8fa523 created keeps its ports, also after a start has
// rewritten its node.json.
func TestPortsOfFirstRelease(t *testing.T) {
	t.Parallel()
	const (
		first = `{"format": 1, "id": "n-01020304", "log": "boltdb", "logCreated": true, "checksum": "00000000"}`
		later = `{"format": 1, "id": "n-01020304", "log": "boltdb+journal", "logCreated": true, "incarnations": [4294967297], "checksum": "00000000"}`
	)
	fixed, following := [3]int{9091, 9092, 9093}, [3]int{7001, 7002, 7003}
	dir := t.TempDir()
	expect := func(when string, want [3]int, args ...string) {
		t.Helper()
		f, cmd := new(serverFlags), new(cobra.Command)
		f.add(cmd)
		if err := cmd.ParseFlags(append([]string{"--data-dir", dir, "--host", "192.0.2.1", "--port", "7000"}, args...)); err != nil {
			t.Fatal(err)
		}
		f.followPorts(cmd.Flags())
		if got := [3]int{f.node.BroadcastPort, f.node.RaftPort, f.httpPort}; got != want {
			t.Errorf("%s: got ports %v, want %v", when, got, want)
		}
		if err := markFixedPorts(dir); err != nil {
			t.Fatal(err)
		}
	}
	expect("a new node", following)
	writeFile(t, filepath.Join(dir, "node.json"), later)
	expect("a node of a later release", following)
	writeFile(t, filepath.Join(dir, "node.json"), first)
	expect("the first start after the upgrade", fixed)
	writeFile(t, filepath.Join(dir, "node.json"), later)
	expect("the next start", fixed)
	expect("a port that is given", [3]int{9091, 8000, 9093}, "--raft-port", "8000")
	if err := os.Remove(filepath.Join(dir, fixedPortsFile)); err != nil {
		t.Fatal(err)
	}
	expect("without the mark", following)
}
