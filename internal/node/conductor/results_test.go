package conductor

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/once"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/tier"
)

func testKey(session int, sequence, floor uint64) once.Number {
	k := once.Number{Sequence: sequence, Floor: floor}
	binary.BigEndian.PutUint64(k.Session[:], uint64(session))
	return k
}

func wantResult(t *testing.T, table *results, k once.Number, wantReply string, wantSeen bool) {
	t.Helper()
	if reply, seen := table.lookup(k); string(reply) != wantReply || seen != wantSeen {
		t.Fatalf("key %d of session %x: got %.20q, %v, want %.20q, %v", k.Sequence, k.Session[:8], reply, seen, wantReply, wantSeen)
	}
}

// A table answers as a map does, though it is cloned, encoded, and fed by deltas on the way.
func TestResultsAgainstModel(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(3, 4))
	table, follower := newResults(), newResults()
	floors, replies := map[int]uint64{}, map[[2]uint64]string{}
	for step := range 3000 {
		session := random.IntN(5)
		sequence := max(floors[session], 3) - 2 + random.Uint64N(12)
		k := testKey(session, sequence, sequence-min(sequence, random.Uint64N(10)))
		want, seen := replies[[2]uint64{uint64(session), sequence}]
		if sequence < floors[session] {
			want, seen = "", true
		}
		wantResult(t, table, k, want, seen)
		wantResult(t, follower, k, want, seen)
		reply := fmt.Sprint("reply ", step)
		if step%2 == 0 {
			table.record(k, nil) // as in active mode, where the reply comes later
		}
		table.record(k, []byte(reply))
		err := follower.apply(appendResult(nil, k, []byte(reply)))
		if !seen {
			replies[[2]uint64{uint64(session), sequence}], floors[session] = reply, max(floors[session], k.Floor)
		}
		if step%50 == 0 && err == nil {
			table, err = parseResults(slices.Concat(table.clone().encode()...))
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if !bytes.Equal(slices.Concat(table.encode()...), slices.Concat(follower.encode()...)) {
		t.Error("the same keys have made different tables")
	}
}

func TestResultsDropOldReplies(t *testing.T) {
	t.Parallel()
	table, huge := newResults(), make([]byte, maxReplyBytes+1)
	table.record(testKey(1, 1, 1), []byte("old"))
	before := table.clone()
	table.record(testKey(2, 1, 1), huge)
	wantResult(t, table, testKey(1, 1, 1), "", true)
	wantResult(t, before, testKey(1, 1, 1), "old", true)
	if reply, _ := table.lookup(testKey(2, 1, 1)); len(reply) != len(huge) {
		t.Errorf("the latest reply has %d bytes, want %d", len(reply), len(huge))
	}
}

// A key that is evicted is refused, until its whole session is forgotten.
func TestResultsAreBounded(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	table := newResults()
	for session := range maxKeySessions {
		table.record(testKey(session, 1, 1), []byte("r"))
	}
	table, err := parseResults(slices.Concat(table.encode()...))
	if err != nil {
		t.Fatal(err)
	}
	wantResult(t, table, testKey(maxKeySessions-maxKeys-1, 1, 1), "", true)
	wantResult(t, table, testKey(maxKeySessions-maxKeys, 1, 1), "r", true)
	wantResult(t, table, testKey(0, 2, 2), "", false) // a client that was idle goes on
	table.record(testKey(0, 2, 2), nil)
	table.record(testKey(maxKeySessions, 1, 1), nil)
	wantResult(t, table, testKey(0, 1, 1), "", true)
	wantResult(t, table, testKey(1, 1, 1), "", false)
	if len(table.sessions) != maxKeySessions || table.keys.Len() != maxKeys {
		t.Errorf("%d sessions and %d keys, want %d and %d", len(table.sessions), table.keys.Len(), maxKeySessions, maxKeys)
	}
}

func TestDamagedResults(t *testing.T) {
	t.Parallel()
	table := newResults()
	table.record(testKey(1, 300, 200), []byte("reply"))
	encoded, delta := slices.Concat(table.encode()...), appendResult(nil, testKey(1, 300, 200), []byte("reply"))
	for n := range len(encoded) {
		if got, err := parseResults(encoded[:n]); err == nil {
			t.Errorf("%d of %d bytes pass for a table with %d keys", n, len(encoded), got.keys.Len())
		}
	}
	for n := 1; n < len(delta); n++ {
		if newResults().apply(delta[:n]) == nil {
			t.Errorf("%d of %d bytes pass for a delta", n, len(delta))
		}
	}
}
