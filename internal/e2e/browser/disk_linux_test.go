//go:build browser

package browser

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
)

// onSmallDisk runs a node in a mount namespace in which its data directory, $3, has 256 MiB.
const onSmallDisk = `#!/bin/sh
exec unshare --map-root-user --mount sh -c 'mkdir -p "$3" && mount -t tmpfs -o size=256m,mode=700 tmpfs "$3" && exec "$0" "$@"' '%s' "$@"
`

// TestNearlyFullDisk fills the disk of a node to 95 %, and frees it again.
func TestNearlyFullDisk(t *testing.T) {
	c := start(t, &spawn.Cluster{Program: writeFile(t, fmt.Sprintf(onSmallDisk, e2e.Program(t)), 0o700), Dir: t.TempDir()}, 1)
	_, topics := furnish(t, c)
	browser, base := launch(t), pageOf(t, c.Addresses()[0])
	x := open(t, browser, base, desk)
	x.visit("/")
	x.await(waitTimeout, "#nodes", "of 268 MB")

	disk := filepath.Join(fmt.Sprintf("/proc/%d/root", c.PID(0)), c.DataDir(0))
	var room syscall.Statfs_t
	filler, err := os.Create(filepath.Join(disk, "filler"))
	if err = errors.Join(err, syscall.Statfs(disk, &room)); err != nil {
		t.Fatal(err)
	}
	defer filler.Close()
	if err := syscall.Fallocate(int(filler.Fd()), 0, 0, int64(room.Bavail-room.Blocks/20)*int64(room.Bsize)); err != nil {
		t.Fatal(err)
	}
	x.await(waitTimeout, "#verdict", "take no events or calls")
	x.await(waitTimeout, `#nodes [data-label="Disk free"] .bad`, "13 MB")
	x.await(waitTimeout, "#health .bad", "Outage: 1 problem")
	x.shot("full-disk")

	y := open(t, browser, base, phone)
	for _, p := range []struct{ path, selector, text string }{
		{"/", "#verdict", "is full"},
		{"/events", ".banner", "is full"},
		{"/topic?name=orders", "#events", "Two Chairs"},
	} {
		y.visit(p.path)
		y.await(waitTimeout, p.selector, p.text)
		if wide := eval[int](y, "document.documentElement.scrollWidth - innerWidth"); wide > 0 {
			t.Errorf("%s is %d pixels wider than the window", p.path, wide)
		}
	}

	if err := filler.Truncate(0); err != nil {
		t.Fatal(err)
	}
	x.setHidden(false)
	x.await(time.Minute, "#lately", "Outage, ended at")
	publish(t, topics, "orders", "room again")
	y.await(waitTimeout, "#events", "room again")
	x.clean()
	y.clean()
}
