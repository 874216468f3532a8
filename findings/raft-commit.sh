#!/bin/sh
# A follower of hashicorp/raft can apply an entry that was never committed.
#
# A leader tells how far it has committed, which may be further than the entries of the same request reach.  By
# the Raft paper (figure 2) a follower then commits up to the last entry that it was sent.  This one commits up
# to the end of its own log.  If it has an entry left there that a lost leader could not commit, its state
# machine gets that one.  The next request deletes it from the log, but the state machine never gets the entry
# that takes its place.  A real leader sends such a request when others have acknowledged its first entry while
# it waited to send to a node that was down.  v1.8.0 does the same.  Needs Go.
set -eu
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
cat >main.go <<'GO'
package main

import (
	"fmt"
	"io"
	"time"

	"github.com/hashicorp/raft"
)

type machine chan string

func (m machine) Apply(l *raft.Log) any               { m <- string(l.Data); return nil }
func (machine) Snapshot() (raft.FSMSnapshot, error) { return nil, raft.ErrNothingNewToSnapshot }
func (machine) Restore(r io.ReadCloser) error       { return r.Close() }

func main() {
	address, transport := raft.NewInmemTransport("follower")
	_, leader := raft.NewInmemTransport("leader")
	leader.Connect(address, transport)
	c := raft.DefaultConfig()
	c.LocalID, c.LogOutput = "follower", io.Discard
	c.HeartbeatTimeout, c.ElectionTimeout = time.Minute, time.Minute
	store, applied := raft.NewInmemStore(), make(machine, 9)
	if _, err := raft.NewRaft(c, applied, store, store, raft.NewInmemSnapshotStore(), transport); err != nil {
		panic(err)
	}
	send := func(term, previous, committed uint64, entries ...*raft.Log) {
		request := &raft.AppendEntriesRequest{
			RPCHeader: raft.RPCHeader{ProtocolVersion: 3, ID: []byte("leader"), Addr: []byte("leader")},
			Term:      term, PrevLogEntry: previous, PrevLogTerm: min(previous, 1), LeaderCommitIndex: committed, Entries: entries,
		}
		var answer raft.AppendEntriesResponse
		if err := leader.AppendEntries("follower", address, request, &answer); err != nil || !answer.Success {
			panic(fmt.Sprint(answer, err))
		}
	}
	entry := func(index, term uint64, data string) *raft.Log {
		return &raft.Log{Index: index, Term: term, Data: []byte(data)}
	}
	send(1, 0, 1, entry(1, 1, "first"), entry(2, 1, "never committed")) // and then this leader is lost
	send(2, 1, 2)                                                     // the next one has committed another second entry
	send(2, 1, 2, entry(2, 2, "committed"))
	send(2, 1, 3, entry(2, 2, "committed"), entry(3, 2, "third"))
	for i := range 3 {
		var l raft.Log
		if err := store.GetLog(uint64(i+1), &l); err != nil {
			panic(err)
		}
		fmt.Printf("entry %d: log %q, state machine %q\n", i+1, l.Data, <-applied)
	}
}
GO
go mod init finding 2>/dev/null
go get github.com/hashicorp/raft@v1.7.3 2>/dev/null
echo "hashicorp/raft $(go list -m -f '{{.Version}}' github.com/hashicorp/raft)" | tee seen
go run . | tee -a seen
cat >expected <<'TEXT'
hashicorp/raft v1.7.3
entry 1: log "first", state machine "first"
entry 2: log "committed", state machine "never committed"
entry 3: log "third", state machine "third"
TEXT
diff expected seen || { echo "this has changed" >&2; exit 1; }
