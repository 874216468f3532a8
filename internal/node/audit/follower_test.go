package audit

import (
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/acl"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

func TestEachClustersChangeIsRecordedOnce(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "audit")
	write(t, path) // It ends at revision 10, and names no cluster.
	for i, start := range []struct {
		cluster string
		want    int
	}{{"upgraded", 1}, {"upgraded", 1}, {"rebuilt", 3}, {"rebuilt", 3}} {
		known := ""
		f := Follower{Log: open(t, path), ClusterID: func() string { return known }}
		f.Changed([]fsm.Change{{Kind: fsm.ChangeNameRemoved, Name: "payroll", Revision: 10}})
		f.Changed([]fsm.Change{{Kind: fsm.ChangeNameRemoved, Name: "payroll", Revision: 11}})
		known = start.cluster
		f.Flush()
		closeLog(t, f.Log)
		if got := strings.Count(string(read(t, path)), "payroll"); got != start.want {
			t.Errorf("start %d: got %d lines, want %d", i+1, got, start.want)
		}
	}
}

func TestFailedLoginsAreBoundedAndHideNoRefusal(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "audit")
		l := open(t, path)
		for range 1000 {
			l.Add(Record{Event: LoginFailed})
		}
		l.Judged(acl.Caller{Name: "joe"}, acl.Admin, "", acl.Decision{})
		closeLog(t, l)
		text := string(read(t, path))
		for part, want := range map[string]int{LoginFailed: 10, `"count":990`: 1, `"refused"`: 1} {
			if got := strings.Count(text, part); got != want {
				t.Errorf("%s is there %d times, want %d", part, got, want)
			}
		}
	})
}

// A data directory that was put back from a copy has the cluster's id, and uses revisions again.
func TestLaterChangeIsNoReplay(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "audit")
		start := func(made time.Time) {
			time.Sleep(time.Hour)
			f := Follower{Log: open(t, path), ClusterID: func() string { return "same" }}
			f.Changed([]fsm.Change{{Kind: fsm.ChangeNameRemoved, Name: "payroll", Revision: 10, Time: made.UnixNano()}})
			closeLog(t, f.Log)
		}
		first := time.Now()
		start(first)
		start(first)
		start(time.Now().Add(time.Minute))
		if got := strings.Count(string(read(t, path)), "payroll"); got != 2 {
			t.Errorf("got %d lines, want the two changes without the replay", got)
		}
	})
}
