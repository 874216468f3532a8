//go:build !(linux || darwin || freebsd || netbsd || openbsd || dragonfly || windows)

package wire

// isQuiet cannot look at a socket on this system, so a closed connection fails its next call.
func isQuiet(uintptr) bool { return true }
