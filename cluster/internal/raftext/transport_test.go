package raftext

import (
	"errors"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/storage"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testport"
)

// downStream is a stream layer whose other side is down for a number of attempts, and then a raft
// transport that answers.
type downStream struct {
	net.Listener
	attempts, up int
	dial         func() (net.Conn, error)
}

func (d *downStream) Dial(raft.ServerAddress, time.Duration) (net.Conn, error) {
	if d.attempts++; d.attempts < d.up {
		return nil, &UnreachableError{errors.New("refused")}
	}
	return d.dial()
}

// TestVoteAfterRestart: a candidate has an idle connection to a voter that was restarted since.
func TestVoteAfterRestart(t *testing.T) {
	t.Parallel()
	address := testport.Address(t)
	start := func() *raft.NetworkTransport {
		voter, err := raft.NewTCPTransport(address, nil, 1, time.Second, io.Discard)
		if err != nil {
			t.Fatal(err)
		}
		go func() {
			rpc := <-voter.Consumer()
			rpc.Respond(&raft.RequestVoteResponse{Granted: true}, nil)
		}()
		return voter
	}
	local := silentStream{make(chan struct{})}
	layer := &downStream{Listener: local, dial: func() (net.Conn, error) { return net.Dial("tcp", address) }}
	candidate := &Transport{
		NetworkTransport: raft.NewNetworkTransport(layer, maxPool, time.Second, io.Discard),
		c:                Config{CurrentAddress: func(_ raft.ServerID, a raft.ServerAddress) raft.ServerAddress { return a }},
		ctx:              t.Context(), Lease: newLeaderLease(0),
	}
	defer candidate.Close()
	defer candidate.CloseStreams()
	for _, when := range []string{"before", "after"} {
		voter := start()
		var vote raft.RequestVoteResponse
		err := candidate.RequestVote("n", "n:1", &raft.RequestVoteRequest{}, &vote)
		if err != nil || !vote.Granted {
			t.Errorf("vote %s the restart: got %+v, %v", when, vote, err)
		}
		voter.Close()
		voter.CloseStreams()
	}
}

// TestReplicationRetriesWithoutBackoff: a leader that keeps a follower waiting after many failures, as raft's
// back-off does, leaves a node that came back without news for up to ten seconds.
func TestReplicationRetriesWithoutBackoff(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name     string
		leads    int // how often the node still leads when it looks
		running  int // how often the node still runs when it looks
		moves    int // at which attempt the node's address changes
		ok       bool
		attempts int
	}{
		{"leader waits", 1000, 1000, 1000, true, 100},
		{"follower does not", 0, 1000, 1000, false, 1},
		{"leader until it is deposed", 10, 1000, 1000, false, 11},
		{"leader until it stops", 1000, 10, 1000, false, 11},
		{"leader until the node moves", 1000, 1000, 11, false, 11},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			remote, err := raft.NewTCPTransport("127.0.0.1:0", nil, 1, time.Second, io.Discard)
			if err != nil {
				t.Fatal(err)
			}
			defer remote.Close()
			answered := make(chan struct{})
			go func() {
				defer close(answered)
				if test.ok {
					rpc := <-remote.Consumer()
					rpc.Respond(&raft.AppendEntriesResponse{Success: true}, nil)
				}
			}()
			layer := &downStream{up: 100, dial: func() (net.Conn, error) { return net.Dial("tcp", string(remote.LocalAddr())) }}
			local := silentStream{make(chan struct{})}
			layer.Listener = local
			transport := &Transport{
				NetworkTransport: raft.NewNetworkTransport(layer, 1, time.Second, io.Discard),
				End:              new(LogEnd),
				c: Config{
					CurrentAddress: func(_ raft.ServerID, a raft.ServerAddress) raft.ServerAddress { return a },
					ConfiguredAddress: func(raft.ServerID) string {
						if layer.attempts < test.moves {
							return "n:1"
						}
						return "n:2"
					},
					Leads:   func(raft.ServerID) bool { test.leads--; return test.leads >= 0 },
					Durable: func(string, uint64) {},
					Writes:  new(storage.Overlap),
				},
				wait: func() bool { test.running--; return test.running >= 0 },
			}
			defer transport.Close()
			defer transport.CloseStreams()
			var resp raft.AppendEntriesResponse
			err = transport.AppendEntries("n", "n:1", &raft.AppendEntriesRequest{}, &resp)
			if (err == nil) != test.ok || resp.Success != test.ok || layer.attempts != test.attempts {
				t.Errorf("got %v, success %t after %d attempts; want ok %t after %d", err, resp.Success, layer.attempts, test.ok, test.attempts)
			}
			<-answered
		})
	}
}

func TestRemovedNodeGetsNoHeartbeat(t *testing.T) {
	t.Parallel()
	layer := &downStream{Listener: silentStream{make(chan struct{})}, up: 100}
	transport := New(t.Context(), Config{
		Stream: layer, Stable: raft.NewInmemStore(), Writes: new(storage.Overlap),
		CurrentAddress:    func(_ raft.ServerID, a raft.ServerAddress) raft.ServerAddress { return a },
		ConfiguredAddress: func(raft.ServerID) string { return "" },
		Leads:             func(raft.ServerID) bool { return false },
	})
	defer transport.Close()
	err := transport.AppendEntries("n", "n:1", &raft.AppendEntriesRequest{}, &raft.AppendEntriesResponse{})
	if err == nil || layer.attempts > 0 {
		t.Errorf("got %v after %d dials, want an error without a dial", err, layer.attempts)
	}
}

// A node that was told to stand for election has a vote for itself.  If it encouraged another one
// to stand as well, that one would have its own vote, and nobody a quorum.
func TestCandidateGrantsNoPreVote(t *testing.T) {
	t.Parallel()
	transport := &Transport{
		Lease: newLeaderLease(0), rpcs: make(chan raft.RPC),
		c: Config{ElectionTimeout: time.Hour, MaybePromoted: func(raft.ServerID, uint64, uint64) bool { return false }},
	}
	requests := make(chan raft.RPC)
	go transport.Serve(t.Context(), requests)
	go func() { // as raft answers
		for range 3 {
			rpc := <-transport.rpcs
			rpc.Respond(&raft.RequestPreVoteResponse{Granted: true}, nil)
		}
	}()
	for _, stands := range []bool{false, true} {
		if stands {
			if err := transport.StandForElection(t.Context(), "leader"); err != nil {
				t.Fatal(err)
			}
		}
		answer := make(chan raft.RPCResponse, 1)
		requests <- raft.RPC{Command: &raft.RequestPreVoteRequest{}, RespChan: answer}
		if got := (<-answer).Response.(*raft.RequestPreVoteResponse).Granted; got == stands {
			t.Errorf("pre-vote of a node that stands for election %t: got granted %t", stands, got)
		}
	}
}

// A node that has led until just now may still write an entry that the next leader sends it, too.
// Raft finds the entry in the log, and would say at once that it has it.
func TestFormerLeaderAnswersFromDisk(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		writes := new(storage.Overlap)
		transport := &Transport{rpcs: make(chan raft.RPC), c: Config{Writes: writes, Snapshot: func() (index, term uint64) { return 0, 0 }}}
		disk := make(chan error)
		entries := []*raft.Log{{Index: 1}}
		if err := writes.Begin(entries, func([]*raft.Log) error { return <-disk }); err != nil {
			t.Fatal(err)
		}
		requests, answer := make(chan raft.RPC), make(chan raft.RPCResponse, 1)
		go transport.Serve(t.Context(), requests)
		requests <- raft.RPC{Command: &raft.AppendEntriesRequest{Entries: entries}, RespChan: answer}
		rpc := <-transport.rpcs
		rpc.Respond(&raft.AppendEntriesResponse{Success: true}, nil)
		if synctest.Wait(); len(answer) > 0 {
			t.Fatal("it has answered before the write ended")
		}
		disk <- errors.New("disk full")
		if got := (<-answer).Response.(*raft.AppendEntriesResponse); got.Success {
			t.Errorf("after a write that failed: got %+v, want a refusal", got)
		}
	})
}

// A follower takes requests that begin at its snapshot's end or before it, though its log does not
// have the entries there.
func TestPreviousEntryIsInSnapshot(t *testing.T) {
	t.Parallel()
	transport := &Transport{c: Config{Snapshot: func() (index, term uint64) { return 56, 2 }, Durable: func(string, uint64) {}}}
	for _, test := range []struct {
		index, term, want uint64 // index and term name the entry before the new ones; want is its index after fitAppend
		first             uint64 // the first that is left of three new entries, or 0
		commit            uint64 // what raft may commit; the leader has committed 70
	}{
		{56, 2, 0, 57, 59}, {56, 3, 56, 57, 59}, {57, 2, 57, 58, 60}, {0, 0, 0, 1, 56},
		{55, 2, 0, 57, 58}, {54, 1, 0, 57, 57}, {53, 1, 0, 0, 56}, {9, 1, 0, 0, 56},
	} {
		r := &raft.AppendEntriesRequest{PrevLogEntry: test.index, PrevLogTerm: test.term, LeaderCommitIndex: 70}
		for i := range uint64(3) {
			r.Entries = append(r.Entries, &raft.Log{Index: test.index + 1 + i})
		}
		transport.fitAppend(&raft.RPC{Command: r})
		first := uint64(0)
		if len(r.Entries) > 0 {
			first = r.Entries[0].Index
		}
		if r.PrevLogEntry != test.want || first != test.first || r.LeaderCommitIndex != test.commit {
			t.Errorf("previous entry %d of term %d: got %d, entries from %d, commit %d; want %d, %d, %d", test.index, test.term,
				r.PrevLogEntry, first, r.LeaderCommitIndex, test.want, test.first, test.commit)
		}
	}
}

// silentStream is a listener that nobody dials.
type silentStream struct{ closed chan struct{} }

func (s silentStream) Accept() (net.Conn, error) { <-s.closed; return nil, net.ErrClosed }
func (s silentStream) Close() error              { close(s.closed); return nil }
func (silentStream) Addr() net.Addr              { return &net.TCPAddr{} }
