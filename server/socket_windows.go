package server

import "syscall"

// socket is the system's type for a socket descriptor.
type socket = syscall.Handle
