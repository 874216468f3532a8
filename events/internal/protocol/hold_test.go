package protocol

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

// TestHolds: holds survive their encoding, and a truncated one is refused.
func TestHolds(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2))
	duration := func() time.Duration { return time.Duration(random.Int64N(1<<random.IntN(40))) * time.Millisecond }
	for range 1000 {
		holds := make([]Hold, 1+random.IntN(5))
		for i := range holds {
			holds[i] = Hold{Offset: 1 + random.Uint64N(1<<random.IntN(64)), Attempt: 1 + random.IntN(maxAttempt), Age: duration(), Left: duration()}
		}
		encoded := AppendHolds(nil, holds)
		if got, err := ParseHolds(encoded); err != nil || !slices.Equal(got, holds) {
			t.Fatalf("got %v, %v, want %v", got, err, holds)
		}
		if got, err := ParseHolds(encoded[:len(encoded)-1]); err == nil {
			t.Fatalf("got %v from truncated %v", got, holds)
		}
	}
	for _, bad := range []Hold{{Offset: 0, Attempt: 1}, {Offset: 1, Attempt: 0}, {Offset: 1, Attempt: -1}} {
		if _, err := ParseHolds(AppendHolds(nil, []Hold{bad})); err == nil {
			t.Errorf("%+v was accepted", bad)
		}
	}
}
