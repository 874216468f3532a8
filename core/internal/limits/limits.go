// Package limits defines the limits on values in messages, for every format, and the errors for
// messages that exceed them or are truncated.
//
// In decoding they guard against untrusted input.  In encoding they turn a cyclic value into an
// error.
package limits

import (
	"errors"
	"fmt"
)

const (
	// Depth is how deep lists, tuples, sets and dicts may nest. Python's own parser stops at 200
	// brackets, so no other program could read deeper serpent data.
	Depth = 200
	// Values is how many values a message may hold. A value takes up to 64 bytes of memory (an
	// empty dict) for one byte of the message, so this bounds the memory to 1 GiB, whatever the
	// limit on the size of messages.
	Values = 1 << 24
	// PooledBytes is the size above which a buffer is left to the garbage collector and not kept in
	// a pool.
	PooledBytes = 64 << 10
)

// Errors of messages that cannot be read, and of values that cannot be written.
var (
	ErrTooDeep   = fmt.Errorf("nested deeper than %d levels", Depth)
	ErrTooMany   = fmt.Errorf("more than %d values", Values)
	ErrTruncated = errors.New("message ends too early")
	ErrTrailing  = errors.New("bytes after the value")
	ErrNotUTF8   = errors.New("text is not UTF-8")
	ErrNoRequest = errors.New("request is no sequence of object id, method, arguments and keyword arguments")
)
