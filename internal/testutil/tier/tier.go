// Package tier divides tests between "make test", which passes -short, and "make test-long".  The
// latter runs, at their full size, the tests whose own function calls [Long] or [Samples].
package tier

import (
	"runtime"
	"testing"
)

// Long skips a test under -short, so only "make test-long" runs it.  It is for tests that fill a
// real limit, kill processes, wait for a real timeout, or simulate many runs.
func Long(t testing.TB) {
	t.Helper()
	if testing.Short() {
		t.Skip("make test-long runs this test")
	}
}

// Linux skips a test on other systems.  needs names the feature that they lack.  On those systems
// "make test" ends with a list of the tests whose own function calls Linux.
func Linux(t testing.TB, needs string) {
	t.Helper()
	if runtime.GOOS != "linux" {
		t.Skipf("this test needs Linux for %s", needs)
	}
}

// Samples returns how many inputs, rounds or bytes a test tries: all, or with -short a tenth.
func Samples(all int) int {
	if testing.Short() {
		return all / 10
	}
	return all
}
