package raftext

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// TestRaftLog: an operator reads of raft what matters to a cluster that runs, in plain words, and
// not a hundred times.
func TestRaftLog(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var text strings.Builder
		stopping := false
		log := NewLogger(slog.New(slog.NewTextHandler(&text, &slog.HandlerOptions{
			ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
				if a.Key == slog.TimeKey {
					return slog.Attr{}
				}
				return a
			},
		})), func() bool { return stopping })
		expect := func(what, want string) {
			t.Helper()
			if got := text.String(); got != want {
				t.Errorf("%s:\n got %s\nwant %s", what, got, want)
			}
			text.Reset()
		}
		log.Warn("no known peers, aborting election")
		log.Warn(startsElection, "last-leader-addr", raft.ServerAddress(""), "last-leader-id", raft.ServerID(""))
		log.Warn("rejecting vote request since we have a leader")
		expect("a fresh node", "")
		log.Warn(startsElection, "last-leader-addr", raft.ServerAddress("a"), "last-leader-id", raft.ServerID("n"))
		expect("the leader is gone", `level=INFO msg="cluster: no heartbeat from the leader; starting an election" last-leader-addr=a last-leader-id=n`+"\n")
		for range 100 {
			log.Named("x").Error("failed to appendEntries to", "peer", "a", "error", "refused")
			log.Error("failed to appendEntries to", "peer", "b", "error", "refused")
			log.Error("failed to heartbeat to", "peer", "b", "error", "refused")
		}
		expect("two nodes are gone", `level=WARN msg="cluster: a node cannot be reached" peer=a error=refused`+"\n"+
			`level=WARN msg="cluster: a node cannot be reached" peer=b error=refused`+"\n")
		time.Sleep(warnPause)
		log.Error("failed to appendEntries to", "peer", "a", "error", "refused")
		expect("still gone after a while", `level=WARN msg="cluster: a node cannot be reached" peer=a error=refused`+"\n")
		log.Error("failed to persist vote", "error", "disk full")
		expect("an error of the disk", `level=WARN msg="raft: failed to persist vote" error="disk full"`+"\n")
		stopping = true
		log.Error("failed to accept connection", "error", "closed")
		expect("while the node stops", "")
	})
}

func TestWarnings(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var w Warnings
		if !w.Due("a") || w.Due("a") || !w.Due("b") {
			t.Error("want each once")
		}
		time.Sleep(warnPause)
		if !w.Due("a") {
			t.Error("want it again after a minute")
		}
		for i := range 2 * maxWarnings {
			w.Due(fmt.Sprint(i))
		}
		if len(w.last) != maxWarnings || w.Due("c") {
			t.Errorf("%d are remembered, want %d and no more", len(w.last), maxWarnings)
		}
	})
}
