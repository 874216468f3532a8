// Package tier divides tests between "make test", which passes -short, and "make test-long".  The
// latter runs, at their full size, the tests whose own function calls this package.
package tier

import "testing"

// Long leaves a test to "make test-long".  It is for tests that fill a real limit, kill processes, wait for a
// real timeout, or simulate many runs.
func Long(t testing.TB) {
	t.Helper()
	if testing.Short() {
		t.Skip("make test-long runs this test")
	}
}

// Samples returns how many inputs, rounds or bytes a test tries: all, or with -short a tenth.
func Samples(all int) int {
	if testing.Short() {
		return all / 10
	}
	return all
}
