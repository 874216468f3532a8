package nameserver

import (
	"context"
	"io"
	"iter"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
)

const (
	// backupChunk is how many bytes of a backup are sent at once.
	backupChunk = 256 << 10
	// backupFlushInterval is the time after which a shorter part is sent, before the client times out.
	backupFlushInterval = time.Second
)

func (s adminServant) backup(ctx context.Context, args []any) (any, error) {
	reading, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	b, err := s.admin.Backup(reading, python.Truth(args[0]))
	if err != nil {
		return nil, unavailable(err)
	}
	return iter.Seq2[any, error](func(yield func(any, error) bool) {
		c := &chunkWriter{yield: yield, sent: time.Now()}
		_, err := b.WriteTo(c)
		if err == nil {
			err = c.flush()
		}
		if err != nil && err != errClientGone {
			yield(nil, err)
		}
	}), nil
}

// chunkWriter is a writer that yields what is written to it in larger parts.
type chunkWriter struct {
	yield func(any, error) bool
	part  []byte
	sent  time.Time
}

// errClientGone ends the writing for a client that takes no more.
var errClientGone = io.ErrClosedPipe

// Write implements io.Writer.
func (c *chunkWriter) Write(b []byte) (int, error) {
	if c.part = append(c.part, b...); len(c.part) >= backupChunk || time.Since(c.sent) > backupFlushInterval {
		return len(b), c.flush()
	}
	return len(b), nil
}

func (c *chunkWriter) flush() error {
	part := c.part
	c.part = make([]byte, 0, cap(part)) // the other one is still to be sent
	if len(part) > 0 && !c.yield(part, nil) {
		return errClientGone
	}
	c.sent = time.Now()
	return nil
}
