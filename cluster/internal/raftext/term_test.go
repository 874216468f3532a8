package raftext

import (
	"testing"

	"github.com/hashicorp/raft"
)

// counting counts the writes, each of which waits for the disk.
type counting struct {
	raft.StableStore
	writes int
}

func (c *counting) SetUint64(k []byte, v uint64) error {
	c.writes++
	return c.StableStore.SetUint64(k, v)
}

// During the term stays what it is.  To set it again costs no write.
func TestDuring(t *testing.T) {
	t.Parallel()
	disk := &counting{StableStore: raft.NewInmemStore()}
	s := newTermGuard(disk)
	set := func(term uint64) {
		t.Helper()
		if err := s.SetUint64([]byte(currentTerm), term); err != nil {
			t.Fatal(err)
		}
	}
	set(5)
	if s = newTermGuard(disk); s.During(4, func() { t.Error("runs in another term") }) {
		t.Error("term 4: got true, want false in term 5")
	}
	later := make(chan bool)
	if !s.During(5, func() {
		go func() { defer close(later); set(6) }()
		set(5)
		if got, err := disk.GetUint64([]byte(currentTerm)); got != 5 || err != nil {
			t.Errorf("during term 5: got %d, %v", got, err)
		}
	}) {
		t.Error("term 5: got false, want true")
	}
	<-later
	if got, err := disk.GetUint64([]byte(currentTerm)); got != 6 || err != nil || disk.writes != 2 {
		t.Errorf("afterwards: got term %d, %v after %d writes, want 6 after 2", got, err, disk.writes)
	}
}
