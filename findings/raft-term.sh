#!/bin/sh
# A node of hashicorp/raft can go back to an earlier term after it has voted in a later one.
#
# Heartbeats do not wait for the goroutine that does all else.  A first heartbeat of a new leader may come while
# that goroutine writes a later term to the disk, since a candidate asks for its vote.  The node then writes the
# leader's term over the later one.  It accepts entries of that leader, although it has helped to elect the next
# one, which may lack them.  By the Raft paper a node's term never decreases, and a leader that has such a
# follower can lose an entry that it took for committed.  The slower the disk, the likelier.  Needs Go.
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

type machine struct{}

func (machine) Apply(*raft.Log) any                 { return nil }
func (machine) Snapshot() (raft.FSMSnapshot, error) { return nil, raft.ErrNothingNewToSnapshot }
func (machine) Restore(r io.ReadCloser) error       { return r.Close() }

// disk takes its time, one write after the other, as disks do.
type disk struct {
	*raft.InmemStore
	free    chan bool
	writing chan uint64
}

func (d disk) SetUint64(key []byte, value uint64) error {
	if string(key) == "CurrentTerm" {
		d.writing <- value
		<-d.free
		defer func() { d.free <- true }()
		time.Sleep(200 * time.Millisecond)
	}
	return d.InmemStore.SetUint64(key, value)
}

func main() {
	transport := func() *raft.NetworkTransport {
		t, err := raft.NewTCPTransport("127.0.0.1:0", nil, 2, 10*time.Second, io.Discard)
		if err != nil {
			panic(err)
		}
		return t
	}
	own, others := transport(), transport()
	c := raft.DefaultConfig()
	c.LocalID, c.LogOutput = "voter", io.Discard
	c.HeartbeatTimeout, c.ElectionTimeout = time.Minute, time.Minute // it only follows here
	store := disk{raft.NewInmemStore(), make(chan bool, 1), make(chan uint64, 9)}
	store.free <- true
	node, err := raft.NewRaft(c, machine{}, store, store, raft.NewInmemSnapshotStore(), own)
	if err != nil {
		panic(err)
	}
	header := func(id string) raft.RPCHeader {
		return raft.RPCHeader{ProtocolVersion: 3, ID: []byte(id), Addr: []byte(id)}
	}
	append := func(entries ...*raft.Log) raft.AppendEntriesResponse {
		var answer raft.AppendEntriesResponse
		request := &raft.AppendEntriesRequest{RPCHeader: header("leader"), Term: 2, Entries: entries}
		if err := others.AppendEntries("voter", own.LocalAddr(), request, &answer); err != nil {
			panic(err)
		}
		return answer
	}
	voted := make(chan raft.RequestVoteResponse)
	go func() {
		var vote raft.RequestVoteResponse
		if err := others.RequestVote("voter", own.LocalAddr(), &raft.RequestVoteRequest{RPCHeader: header("candidate"), Term: 3}, &vote); err != nil {
			panic(err)
		}
		voted <- vote
	}()
	<-store.writing // term 3
	append()        // a heartbeat of term 2
	vote := <-voted
	fmt.Printf("vote in term %d: granted %t\n", vote.Term, vote.Granted)
	fmt.Printf("the node is in term %s\n", node.Stats()["term"])
	fmt.Printf("an entry of term 2: accepted %t\n", append(&raft.Log{Index: 1, Term: 2}).Success)
}
GO
go mod init finding 2>/dev/null
go get github.com/hashicorp/raft@v1.7.3 2>/dev/null
echo "hashicorp/raft $(go list -m -f '{{.Version}}' github.com/hashicorp/raft)" | tee seen
go run . | tee -a seen
cat >expected <<'TEXT'
hashicorp/raft v1.7.3
vote in term 3: granted true
the node is in term 2
an entry of term 2: accepted true
TEXT
diff expected seen || { echo "this has changed" >&2; exit 1; }
