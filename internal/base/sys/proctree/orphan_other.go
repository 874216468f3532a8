//go:build unix && !linux

package proctree

import "syscall"

// NoOrphan gives a child its own process group.  Only Linux can also kill it when this program dies.
func NoOrphan() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }
