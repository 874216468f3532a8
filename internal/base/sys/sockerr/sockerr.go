// Package sockerr recognises the errors of sockets on every system.
//
// On Windows, [syscall.ECONNREFUSED] and its siblings are numbers that Go has invented, and no
// socket returns them.  So portable code asks this package instead of comparing with them.
package sockerr

import (
	"errors"
	"net"
	"slices"
	"syscall"
)

// IsRefused reports whether nothing listens at the address that was dialed.
func IsRefused(err error) bool { return is(err, syscall.ECONNREFUSED) }

// IsReset reports whether the peer has reset the connection.
func IsReset(err error) bool { return is(err, syscall.ECONNRESET) }

// IsBrokenPipe reports whether a write has failed because the connection had ended before.
func IsBrokenPipe(err error) bool { return is(err, syscall.EPIPE) }

// IsAborted reports whether a connection has ended before it was accepted.
func IsAborted(err error) bool { return is(err, syscall.ECONNABORTED) }

// IsUnreachable reports whether there is no route to the host or to its network.
func IsUnreachable(err error) bool { return is(err, syscall.EHOSTUNREACH, syscall.ENETUNREACH) }

// IsTimeout reports whether a deadline has passed, or the system has given up waiting for the peer.
func IsTimeout(err error) bool {
	netErr, ok := errors.AsType[net.Error](err)
	return (ok && netErr.Timeout()) || is(err, syscall.ETIMEDOUT)
}

// IsAddrInUse reports whether another socket has the address.
func IsAddrInUse(err error) bool { return is(err, syscall.EADDRINUSE) }

// IsAddrUnavailable reports whether a listener's address is not one of this machine, or a dialer has
// found no free local port.
func IsAddrUnavailable(err error) bool { return is(err, syscall.EADDRNOTAVAIL) }

// IsFamilyUnsupported reports whether the machine lacks the address family, as one without IPv6 does.
func IsFamilyUnsupported(err error) bool { return is(err, syscall.EAFNOSUPPORT) }

// IsDenied reports whether the user may not use the address.
func IsDenied(err error) bool { return is(err, syscall.EACCES) }

// IsFileLimit reports whether the process has too many open files.
func IsFileLimit(err error) bool { return is(err, syscall.EMFILE) }

// IsExhausted reports whether the process or the machine is out of descriptors or memory.
func IsExhausted(err error) bool {
	return is(err, syscall.EMFILE, syscall.ENFILE, syscall.ENOBUFS, syscall.ENOMEM)
}

// is reports whether err has one of the POSIX codes, or one that this system uses in its place.
// The POSIX codes count on Windows too, because an application's own dialer may return them.
func is(err error, codes ...syscall.Errno) bool {
	matches := func(code syscall.Errno) bool { return errors.Is(err, code) }
	for _, code := range codes {
		if matches(code) || slices.ContainsFunc(nativeCodes[code], matches) {
			return true
		}
	}
	return false
}
