package storage

import (
	"encoding/binary"
	"testing"
)

// A joined vote overrules raft's keys once, and hides no later vote from either version.
func TestJoinedVoteIsMigrated(t *testing.T) {
	t.Parallel()
	path := t.TempDir()
	d := mustOpen(t, path, "")
	vote := func(term uint64, candidate string) {
		must(t, d.Log.SetUint64([]byte(voteTerm), term))
		must(t, d.Log.Set([]byte(voteCandidate), []byte(candidate)))
	}
	restart := func(term uint64, candidate string) {
		t.Helper()
		d.Close()
		d = mustOpen(t, path, "")
		gotTerm, _ := d.Log.GetUint64([]byte(voteTerm))
		got, _ := d.Log.Get([]byte(voteCandidate))
		if gotTerm != term || string(got) != candidate {
			t.Errorf("got a vote for %q in term %d, want %q in %d", got, gotTerm, candidate, term)
		}
		if joined, err := d.Log.Get([]byte(joinedVote)); len(joined) > 0 || err != nil {
			t.Errorf("joined vote: got %q, %v, want it empty", joined, err)
		}
	}
	vote(6, "host:1")
	must(t, d.Log.Set([]byte(joinedVote), append(binary.BigEndian.AppendUint64(nil, 7), "host:2"...)))
	restart(7, "host:2")
	vote(8, "host:3")
	restart(8, "host:3")
	d.Close()
}
