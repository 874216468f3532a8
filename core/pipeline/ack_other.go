//go:build !linux

package pipeline

import "syscall"

// acknowledge does nothing where there is no TCP_QUICKACK.
func acknowledge(syscall.RawConn) {}
