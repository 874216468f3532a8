package agents

import (
	"math"
	"testing"
)

// Package agent reads its state with encoding/json.
func TestStateIsValidJSON(t *testing.T) {
	t.Parallel()
	const want = `["NaN", "-Infinity"]`
	if got, err := stateOf([]any{math.NaN(), math.Inf(-1)}); err != nil || string(got) != want {
		t.Errorf("got %s, %v, want %s", got, err, want)
	}
}
