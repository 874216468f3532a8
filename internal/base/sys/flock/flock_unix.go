//go:build unix

package flock

import (
	"errors"
	"os"
	"syscall"
)

// Lock locks f without waiting.  The error is [ErrLocked] if somebody else has the lock.
func Lock(f *os.File) error {
	err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
	if errors.Is(err, syscall.EWOULDBLOCK) {
		return ErrLocked
	}
	return err
}

// Unlock releases the lock.  Closing the file is not enough: a child that was just forked, and has
// not called exec yet, still has the file open and would keep it locked.
func Unlock(f *os.File) error { return syscall.Flock(int(f.Fd()), syscall.LOCK_UN) }
