// Package flock provides exclusive file locks between processes.  A lock is released when its
// process ends, however that happens.
package flock

import "errors"

// ErrLocked says that another process, or another open file of this one, has the lock.
var ErrLocked = errors.New("locked by another process")
