package cluster

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

func candidateHeader(id, address string) raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(id), Addr: []byte(address)}
}

// votesFor asks for the vote of a term, as a candidate with an empty log.
func (f *follower) votesFor(id, address string, term uint64) bool {
	request := &raft.RequestVoteRequest{RPCHeader: candidateHeader(id, address), Term: term, LeadershipTransfer: true}
	answer := <-f.call("vote", request, nil).answer
	return answer.Response.(*raft.RequestVoteResponse).Granted
}

// A node with a new disk has the address of its predecessor, whose request may still be on its way.
func TestOneVoteForTwoNodesAtOneAddress(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	type request struct {
		id      string
		term    uint64
		granted bool
	}
	for _, process := range [][]request{
		{{"old", 5, true}, {"new", 5, false}, {"old", 5, true}},
		{{"new", 5, false}, {"new", 6, true}, {"old", 6, false}, {"old", 5, false}},
	} {
		simulate(t, func(t *testing.T) {
			f := newFollower(t, func(o *Options) { o.DataDir = dir })
			for _, r := range process {
				if got := f.votesFor(r.id, "n1:9092", r.term); got != r.granted {
					t.Errorf("vote for %s in term %d: got %t, want %t", r.id, r.term, got, r.granted)
				}
			}
		})
	}
}

// Raft stores the term of a vote before the candidate.  After a crash in between, the candidate of
// an earlier term seems to have this term's vote, although it may lack committed entries by now.
func TestTornVoteElectsNobody(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		f := newFollower(t)
		if !f.votesFor("behind", "n1:9092", 1) {
			t.Fatal("the first vote was refused")
		}
		<-f.append(0, 2, 2, 2).answer
		if err := f.transport.Stable.SetUint64([]byte("LastVoteTerm"), 3); err != nil {
			t.Fatal(err)
		}
		if f.votesFor("behind", "n1:9092", 3) {
			t.Error("a candidate that lacks entries got the vote")
		}
	})
}

// A candidate outside a voter's configuration is either new or removed.  Only one with a newer log
// may get a vote or raise the term, and only while the voter has no leader.
func TestVotesForUnknownCandidates(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name               string
		hasLeader          bool
		termLag, indexLead uint64 // how the candidate's last entry differs from the voter's
		granted            bool
	}{
		{"a longer log", false, 0, 1, true},
		{"a longer log while there is a leader", true, 0, 1, false},
		{"the same log", false, 0, 0, false},
		{"the long tail of a deposed leader", false, 1, 10, false},
	} {
		t.Run(test.name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				nodes := newQuietCluster(t, 4)
				leader := leaderOf(t, nodes...)
				voter := others(nodes, leader)[0]
				term, index := voter.raft.CurrentTerm(), voter.raft.LastIndex()
				if !test.hasLeader {
					for _, n := range others(nodes, leader, voter) {
						n.Close()
					}
					time.Sleep(limit)
				}
				header, id, address := candidateHeader("unknown", "n9:9092"), raft.ServerID(voter.ID()), raft.ServerAddress(voter.Address())
				lastTerm, lastIndex := term-test.termLag, index+test.indexLead

				// The leader's transport carries the requests, as a connection from before a removal would.
				var preVote raft.RequestPreVoteResponse
				err := leader.transport.RequestPreVote(id, address, &raft.RequestPreVoteRequest{
					RPCHeader: header, Term: term + 1, LastLogTerm: lastTerm, LastLogIndex: lastIndex,
				}, &preVote)
				if err != nil || preVote.Granted != test.granted {
					t.Errorf("pre-vote: got %t, %v, want %t", preVote.Granted, err, test.granted)
				}
				var vote raft.RequestVoteResponse
				err = leader.transport.RequestVote(id, address, &raft.RequestVoteRequest{
					RPCHeader: header, Term: term + 1, LastLogTerm: lastTerm, LastLogIndex: lastIndex, LeadershipTransfer: true,
				}, &vote)
				isRaised := vote.Term > term
				if err != nil || vote.Granted != test.granted || isRaised != test.granted {
					t.Errorf("vote: got %t, %v, term raised %t, want %t", vote.Granted, err, isRaised, test.granted)
				}
			})
		})
	}
}
