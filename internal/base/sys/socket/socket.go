// Package socket reads and writes small messages with fewer system calls than package net, and
// without waking the monitor thread of the Go runtime (sysmon).
//
// While the program is idle, sysmon sleeps until the next timer is due.  An ordinary system call
// wakes it, and it then polls every 20 µs.  That costs about as much as a small message.  A system
// call on a non-blocking socket never blocks, so it can be a raw one, which the runtime does not
// see.  But no goroutine is preempted while sysmon sleeps.  So a read that ends an idle period may
// be raw only if a timer is sure to be due soon.
package socket

import (
	"net"
	"syscall"
)

// maxUnseen bounds the bytes that one raw system call copies, so that it is brief.
const maxUnseen = 128 << 10

// Raw returns nil for connections without a file descriptor, and for those with TLS.
func Raw(nc net.Conn) syscall.RawConn {
	var sc syscall.Conn
	switch c := nc.(type) {
	case *net.TCPConn:
		sc = c
	case *net.UnixConn:
		sc = c
	default:
		return nil
	}
	raw, err := sc.SyscallConn()
	if err != nil {
		return nil
	}
	return raw
}

// Wrap returns a connection that reads with a [Reader] and writes with a [Writer].  One goroutine
// at a time may read from it, and one may write.
func Wrap(nc net.Conn) net.Conn { return &conn{nc, NewReader(nc), NewWriter(nc)} }

type conn struct {
	net.Conn
	in  *Reader
	out *Writer
}

// NetConn returns the underlying connection, like the method of tls.Conn.
func (c *conn) NetConn() net.Conn { return c.Conn }

func (c *conn) Read(b []byte) (int, error) { return c.in.Read(b) }

func (c *conn) Write(b []byte) (int, error) {
	n := c.out.Push(b)
	if n == len(b) {
		return n, nil
	}
	more, err := c.Conn.Write(b[n:])
	return n + more, err
}
