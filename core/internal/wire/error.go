package wire

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// Error is a protocol violation, or a server's rejection of a message. errors.Is matches its class,
// but it is not a *python.Exception, because no remote code raised it.
type Error struct {
	Class python.ExceptionClass
	Text  string
}

func (e *Error) Error() string { return e.Text }

func (e *Error) Is(target error) bool { return e.Class.Is(target) }

// Errorf returns an [Error] of the class ProtocolError.
func Errorf(format string, args ...any) error {
	return &Error{python.ProtocolError, fmt.Sprintf(format, args...)}
}

// IsConnError reports whether the connection itself failed, so that no reply can be sent on it.
func IsConnError(err error) bool {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return true
	}
	_, ok := errors.AsType[net.Error](err)
	return ok || errors.Is(err, net.ErrClosed) || errors.Is(err, io.ErrClosedPipe)
}

// AppendMaxBytes appends the data of annotation PCMX.
func AppendMaxBytes(b []byte, limit int) []byte {
	return binary.BigEndian.AppendUint32(b, uint32(min(uint64(limit), math.MaxUint32)))
}

// LongAgo is a deadline that has passed.
var LongAgo = time.Unix(1, 0)

// IsTimeout reports whether a read or a write has failed because its deadline had passed.
func IsTimeout(err error) bool {
	e, ok := errors.AsType[net.Error](err)
	return ok && e.Timeout()
}
