//go:build unix

package server

// socket is the system's type for a socket descriptor.
type socket = int
