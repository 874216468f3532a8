package main

import (
	"slices"
	"testing"
)

// TestLineRepeatsName checks that a line has each name once, since it would otherwise wait for itself.
func TestLineRepeatsName(t *testing.T) {
	t.Parallel()
	row := nameRow{Name: "a", Tags: []string{"group:g", "group:a", "group:g"}}
	if got := row.names(); !slices.Equal(got, []string{"a", "g"}) {
		t.Errorf("got %q, want a and g", got)
	}
}
