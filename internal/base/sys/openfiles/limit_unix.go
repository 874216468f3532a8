//go:build unix

package openfiles

import (
	"math"
	"syscall"
)

// systemLimit returns the soft limit, which Go's runtime has raised to the hard one.
func systemLimit() Limit {
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil || limit.Cur > math.MaxInt32/8 {
		return 0
	}
	return Limit(limit.Cur)
}
