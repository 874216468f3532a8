//go:build !linux

package frames

import (
	"net"
	"time"
)

// asker is for Linux alone.
func asker(net.Conn) func(time.Duration) bool { return nil }
