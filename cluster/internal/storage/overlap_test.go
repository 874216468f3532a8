package storage

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"
)

// slowDisk ends a write with each error that it is sent.
type slowDisk chan error

func (d slowDisk) store([]*raft.Log) error { return <-d }

// begin calls f in the background.  waits reports whether it has not returned yet.
func begin(f func() error) (result chan error, waits func() bool) {
	result = make(chan error, 1)
	go func() { result <- f() }()
	return result, func() bool { synctest.Wait(); return len(result) == 0 }
}

func TestOverlap(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var w Overlap
		disk := make(slowDisk)
		entries := []*raft.Log{{Index: 5}, {Index: 6}}
		if err := w.Begin(entries, disk.store); err != nil {
			t.Fatal(err)
		}
		for index, want := range map[uint64]*raft.Log{4: nil, 5: entries[0], 6: entries[1], 7: nil} {
			if got := w.Entry(index); got != want {
				t.Errorf("entry %d: got %v, want %v", index, got, want)
			}
		}
		if err := w.Await(4, nil); err != nil || w.Last() != 6 {
			t.Errorf("an earlier entry: got %v, and %d as the last, want nil and 6", err, w.Last())
		}
		gone := make(chan struct{})
		close(gone)
		if err := w.Await(5, gone); err == nil {
			t.Error("given up: got nil, want an error")
		}
		_, awaits := begin(func() error { return w.Await(5, nil) })
		_, nextWaits := begin(func() error { return w.Begin([]*raft.Log{{Index: 7}}, disk.store) })
		if !awaits() || !nextWaits() {
			t.Errorf("during the write: Await waits %t, Begin waits %t, want both", awaits(), nextWaits())
		}
		disk <- nil
		if awaits() || nextWaits() || w.Entry(6) != nil || w.Last() != 7 {
			t.Errorf("after it: Await waits %t, Begin waits %t, entry %v, last %d", awaits(), nextWaits(), w.Entry(6), w.Last())
		}
		full := errors.New("disk full")
		disk <- full
		for what, err := range map[string]error{"Await": w.Await(7, nil), "Wait": w.Wait(), "Err": w.Err(), "Begin": w.Begin(entries, disk.store)} {
			if err != full {
				t.Errorf("%s after a write that failed: got %v, want %v", what, err, full)
			}
		}
	})
}
