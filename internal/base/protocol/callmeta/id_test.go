package callmeta

import "testing"

// Replicas of different releases must agree on the id.
func TestIDOfKeyIsStable(t *testing.T) {
	if got, want := IDOfKey([16]byte([]byte("0123456789abcdef")), 7).String(), "2c0bf7b36d6cd93cd19b76f347166aa5"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
