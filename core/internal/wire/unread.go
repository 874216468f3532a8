package wire

import (
	"errors"

	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// UnreadError is the error of a rejected message whose length is known, so that the connection can
// skip it and continue.
type UnreadError struct {
	Header
	Left int64 // bytes of the message that are still to be read
	Err  error
}

func (e *UnreadError) Error() string { return e.Err.Error() }

func (e *UnreadError) Unwrap() error { return e.Err }

// unread wraps a parse error in an [UnreadError], so that the connection can skip the left bytes
// that remain of the message.  It returns err unchanged if err is nil, if the message's length is
// unknown, or if the signature was wrong.
func unread(h Header, left int64, err error) error {
	if err == nil || h.Type == 0 || errors.Is(err, python.SecurityError) {
		return err
	}
	return &UnreadError{h, left, err}
}

// IsTooLarge reports whether a message was refused for its size.
func IsTooLarge(err error) bool { return errors.Is(err, python.MessageTooLargeError) }

// Discard reads and drops n bytes, under the same timeouts as a message.
func (w *Conn) Discard(n int64) error {
	for step := int64(0); n > 0; {
		if step <= 0 {
			if err := w.boundStep(); err != nil {
				return err
			}
			step = writeStepBytes
		}
		if w.In.Buffered() == 0 {
			if err := w.In.Fill(MaxReadBuffer); err != nil {
				return Torn(err)
			}
		}
		read := min(n, int64(w.In.Buffered()))
		w.In.Discard(int(read))
		n, step = n-read, step-read
	}
	return w.endSteps()
}
