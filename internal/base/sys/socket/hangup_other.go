//go:build !linux

package socket

import "net"

// HasHungUp reports false, since this system shows the end of a connection only to its reader.
func HasHungUp(net.Conn) bool { return false }
