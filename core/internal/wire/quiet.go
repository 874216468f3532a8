package wire

import (
	"net"
	"syscall"
)

// QuietCheck returns a function that reports whether an idle connection is open and has nothing to
// read.  It makes one system call, which does not block.  A connection that the
// server has closed can thus be replaced before anything is written; a failure after that would
// leave the call's outcome unknown.  The result is nil for connections without a file descriptor.
func QuietCheck(nc net.Conn) func() bool {
	if t, ok := nc.(interface{ NetConn() net.Conn }); ok {
		nc = t.NetConn() // on an idle TLS connection, bytes are close_notify or dispensable
	}
	sc, ok := nc.(syscall.Conn)
	if !ok {
		return nil
	}
	raw, err := sc.SyscallConn()
	if err != nil {
		return nil
	}
	var quiet bool
	peek := func(fd uintptr) { quiet = isQuiet(fd) }
	// Control, not Read: Read refuses once a deadline has passed.
	return func() bool { return raw.Control(peek) == nil && quiet }
}
