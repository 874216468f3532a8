package chaos

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e/workload"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// TestFullDisk publishes more events than the small disk of one node can hold.  The cluster must take
// them while the other two nodes run, and the full node must live on its reserve and serve them all.
func TestFullDisk(t *testing.T) {
	if !*randomMachines {
		t.Skip("make test-power runs this test, which needs namespaces")
	}
	if err := connectMachines(); err != nil {
		t.Fatal(err)
	}
	eachStore(t, testFullDisk)
}

func testFullDisk(t *testing.T, store string) {
	c := useStore(&spawn.Cluster{Program: e2e.Program(t), Dir: t.TempDir()}, store)
	disk := filepath.Join(c.Dir, "node1")
	if err := errors.Join(os.Mkdir(disk, 0o700), syscall.Mount("tmpfs", disk, "tmpfs", 0, "size=256m")); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := syscall.Unmount(disk, 0); err != nil {
			t.Error(err)
		}
	})
	start(t, c)
	client := connectEvents(t, c.Addresses()...)
	defer client.Close()
	ns := connect(t, c.Addresses())
	defer ns.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 8*chaosTimeout)
	defer cancel()
	for _, topic := range []string{"large", "small"} {
		if err := client.CreateTopic(ctx, topic, events.TopicOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	message := events.NewEvent{Message: make([]byte, 500<<10)}
	const count = 600 // 300 MB
	for n := range count {
		if _, err := client.Append(ctx, "large", message); err != nil {
			t.Fatalf("append event %d: %v", n+1, err)
		}
	}
	atFullNode := connectEvents(t, c.Addresses()[0])
	defer atFullNode.Close()
	if e, err := atFullNode.ReadOne(ctx, "large", count); err != nil || e.Number != count {
		t.Fatalf("read at the full node: got event %d, %v", e.Number, err)
	}

	if err := c.Kill(2); err != nil {
		t.Fatal(err)
	}
	eventually(t, "a refusal without a quorum that has room", func() bool {
		_, err := client.Append(ctx, "large", message)
		return errors.Is(err, events.ErrDiskFull)
	})
	if _, err := client.Append(ctx, "small", events.NewEvent{Message: []byte("one")}); !errors.Is(err, events.ErrDiskFull) {
		t.Errorf("append to another topic: got %v, want %v", err, events.ErrDiskFull)
	}
	much := naming.RegisterOptions{Tags: []string{strings.Repeat("x", 20<<10)}}
	for i := range 2000 { // more than what is left of the disk
		if err := ns.Register(ctx, "name", python.URI{Protocol: "PYRO", Object: "o", Host: "localhost", Port: 1 + i}, much); err != nil {
			t.Fatalf("registration %d with a full disk: %v", i, err)
		}
	}
	if removed, err := client.RemoveTopic(ctx, "large"); !removed || err != nil {
		t.Fatalf("remove the topic: %t, %v", removed, err)
	}
	for {
		_, err := client.Append(ctx, "small", events.NewEvent{Message: []byte("two")})
		if err == nil {
			break
		}
		if !errors.Is(err, events.ErrDiskFull) {
			t.Fatalf("append after there is room: %v", err)
		}
		time.Sleep(100 * time.Millisecond) // the node looks at its disk once a second
	}
	if err := errors.Join(c.Launch(2), c.AwaitReady(ctx, 2)); err != nil {
		t.Fatal(err)
	}
	for _, address := range c.Addresses() {
		if got := workload.ReadTopic(t, at(address), "small"); len(got) != 1 {
			t.Errorf("events at %s: got %v, want one", address, got)
		}
	}
}
