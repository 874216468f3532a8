package segments

import (
	"os"
	"testing"
	"testing/synctest"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/host"
)

// hungDisk blocks syncs until healed is closed.
type hungDisk struct {
	host.Disk
	healed chan struct{}
}

func (hungDisk) WriteAt(f *os.File, b []byte, offset int64) (int, error) { return f.WriteAt(b, offset) }
func (d hungDisk) Sync(*os.File) error                                   { <-d.healed; return nil }

// Metrics, the status and the web UI ask what is missing, and must answer while the disk hangs.
func TestMissingWhileSaveHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, disk := t.TempDir(), hungDisk{healed: make(chan struct{})}
		f, err := Open(dir)
		if err != nil {
			t.Fatal(err)
		}
		defer host.Mount(dir, &host.Simulated{Disk: disk})()
		f.miss(ID{1, 1}, Span{0, 10})
		saved := make(chan error, 1)
		go func() { saved <- f.Save() }()
		synctest.Wait()
		if got := f.Missing(); len(got) != 1 || len(saved) > 0 {
			t.Errorf("got %v, saved %t, want one segment while Save hangs", got, len(saved) > 0)
		}
		close(disk.healed)
		if err := <-saved; err != nil {
			t.Error(err)
		}
	})
}
