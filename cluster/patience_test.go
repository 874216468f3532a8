package cluster

import (
	"context"
	"errors"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/pipeline"
	"github.com/pyro-cluster/pyro-cluster/cluster/internal/pledge"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/storage"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/wal"
)

// deadUntil is a stream layer whose other side is down for a number of attempts, and then a raft
// transport that answers.
type deadUntil struct {
	raft.StreamLayer
	attempts, up int
	dial         func() (net.Conn, error)
}

func (d *deadUntil) Dial(raft.ServerAddress, time.Duration) (net.Conn, error) {
	if d.attempts++; d.attempts < d.up {
		return nil, &unreachableError{errors.New("refused")}
	}
	return d.dial()
}

// TestVoteAfterRestart: a candidate has an idle connection to a voter that was restarted since.
func TestVoteAfterRestart(t *testing.T) {
	t.Parallel()
	address := freeAddresses(t, 1)[0]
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
	local, err := listen(t.Context(), &Options{Listen: "127.0.0.1:0"})
	if err != nil {
		t.Fatal(err)
	}
	layer := &deadUntil{StreamLayer: local, dial: func() (net.Conn, error) { return net.Dial("tcp", address) }}
	candidate := &namedTransport{
		NetworkTransport: raft.NewNetworkTransport(layer, maxPool, time.Second, io.Discard),
		current:          func(_ raft.ServerID, a raft.ServerAddress) raft.ServerAddress { return a },
		ctx:              t.Context(), pledge: pledge.New(0),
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

// TestReplicationIsPatient: a leader that keeps a follower waiting after many failures, as raft's
// back-off does, leaves a node that came back without news for up to ten seconds.
func TestReplicationIsPatient(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name     string
		leads    int // how often the node still leads when it looks
		running  int // how often the node still runs when it looks
		moves    int // at which look the node's address changes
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
			layer := &deadUntil{up: 100, dial: func() (net.Conn, error) { return net.Dial("tcp", string(remote.LocalAddr())) }}
			local, err := listen(t.Context(), &Options{Listen: "127.0.0.1:0", Logger: testLogger(t), cut: func() bool { return false }})
			if err != nil {
				t.Fatal(err)
			}
			layer.StreamLayer = local
			transport := &namedTransport{
				NetworkTransport: raft.NewNetworkTransport(layer, 1, time.Second, io.Discard),
				current:          func(_ raft.ServerID, a raft.ServerAddress) raft.ServerAddress { return a },
				configured: func(raft.ServerID) string {
					if test.moves--; test.moves > 0 {
						return "n:1"
					}
					return "n:2"
				},
				patient: func(raft.ServerID) bool { test.leads--; return test.leads >= 0 },
				holds:   func(string, uint64) {},
				written: new(wal.Overlap),
				leader:  pipeline.Leader{End: new(pipeline.End)},
				wait:    func() bool { test.running--; return test.running >= 0 },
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

// A node that was told to stand for election has a vote for itself.  If it encouraged another one
// to stand as well, that one would have its own vote, and nobody a majority.
func TestCandidateEncouragesNobody(t *testing.T) {
	t.Parallel()
	transport := &namedTransport{
		pledge: pledge.New(0), rpcs: make(chan raft.RPC), election: time.Hour,
		snapshot: func() storage.Position { return storage.Position{} }, holds: func(string, uint64) {},
		overlooked: func(raft.ServerID, uint64) bool { return false },
	}
	requests := make(chan raft.RPC)
	go transport.pump(t.Context(), requests)
	go func() { // as raft answers
		for range 3 {
			rpc := <-transport.rpcs
			rpc.Respond(&raft.RequestPreVoteResponse{Granted: true}, nil)
		}
	}()
	for _, stands := range []bool{false, true} {
		if stands {
			if err := transport.standForElection(t.Context(), "leader"); err != nil {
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

// A caller that is impatient must not cost the others the connection that they share.
func TestImpatientCaller(t *testing.T) {
	t.Parallel()
	near, far := net.Pipe()
	l := newLink(near, &handshakeReply{}, time.Minute, time.Minute)
	go l.Run()
	answer := make(chan struct{})
	go requestServer(time.Minute, func(ctx context.Context, _ requestKind, body []byte) ([]byte, error) {
		<-answer
		return body, nil
	}).Serve(t.Context(), far)
	patient := make(chan error)
	go func() {
		_, err := l.call(t.Context(), requestApply, []byte("patient"), nil)
		patient <- err
	}()
	ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
	defer cancel()
	if _, err := l.call(ctx, requestApply, []byte("impatient"), nil); !errors.Is(err, errLost) {
		t.Errorf("impatient caller: got %v, want errLost", err)
	}
	close(answer)
	if err := <-patient; err != nil {
		t.Errorf("patient caller: got %v, want an answer", err)
	}
	near.Close()
	<-l.Done()
}

// A connection that the network has forgotten ends also if all callers are impatient.
func TestImpatientCallersOfForgottenLink(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		l := newLink(near, &handshakeReply{}, time.Second, time.Second)
		go l.Run()
		go io.Copy(io.Discard, far)
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		start := time.Now()
		if _, err := l.call(ctx, requestApply, nil, nil); !errors.Is(err, errLost) {
			t.Errorf("got %v, want errLost", err)
		}
		<-l.Done()
		if took := time.Since(start); took > 10*time.Second {
			t.Errorf("the connection ended after %v", took)
		}
	})
}
