//go:build !linux

package memory

import "testing"

// checkUntouched needs mincore(2) of Linux.
func checkUntouched(*testing.T) bool { return true }
