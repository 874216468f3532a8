package segments

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// openFiles returns the node's files that this process has open.  Linux marks the deleted ones.
func (n *node) openFiles() (names []string) {
	links, _ := filepath.Glob("/proc/self/fd/*")
	for _, link := range links {
		target, _ := os.Readlink(link) // another test may have closed the file
		if _, name, ok := strings.Cut(target, n.files.path); ok {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

func TestSnapshotLeavesSameFilesOpenAsLog(t *testing.T) {
	t.Parallel()
	for way, drop := range map[string]fsm.Command{
		"removal": {Kind: fsm.KindRemoveTopics, Names: []string{"t"}},
		"purge":   {Kind: fsm.KindPurge, Name: "t", Number: 50},
		"size":    {Kind: fsm.KindPutTopic, Name: "t", Limits: fsm.Limits{Bytes: 100_000}},
		"count":   {Kind: fsm.KindPutTopic, Name: "t", Limits: fsm.Limits{Events: 10}},
		"age":     {Kind: fsm.KindPutTopic, Name: "t", Limits: fsm.Limits{Age: time.Second}, Time: int64(time.Hour)},
	} {
		leader, follower := newNode(t), newNode(t)
		for _, n := range []*node{leader, follower} {
			n.apply(fsm.Command{Kind: fsm.KindPutTopic, Name: "t", Limits: small})
			n.publish("t", 1, 100, 3000)
		}
		before := leader.openFiles()
		leader.apply(drop)
		follower.install(leader.snapshot())
		if err := errors.Join(leader.files.Delete(), follower.files.Clean(follower.state.View())); err != nil {
			t.Fatal(err)
		}
		got, want := follower.openFiles(), leader.openFiles()
		if !slices.Equal(got, want) || len(want) >= len(before) {
			t.Errorf("%s: of %d files, %q are open after the snapshot, and %q after the log", way, len(before), got, want)
		}
	}
}
