//go:build !linux

package wire

import (
	"net"
	"time"
)

// SetKeepaliveTimeout does nothing where there is no TCP_USER_TIMEOUT.
func SetKeepaliveTimeout(net.Conn, time.Duration) {}

// Sending returns zeros where there is no TCP_INFO like Linux's.
func Sending(net.Conn) (acknowledged uint64, left int) { return 0, 0 }

// ClearKeepaliveTimeout does nothing where there is no TCP_USER_TIMEOUT.
func ClearKeepaliveTimeout(net.Conn) {}

func isUnresponsive(net.Conn) bool { return false }
