//go:build !windows

package sockerr

import "syscall"

// nativeCodes is empty, since this system returns the POSIX codes themselves.
var nativeCodes map[syscall.Errno][]syscall.Errno
