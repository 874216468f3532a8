package nameserver

import (
	"context"
	"io"
	"iter"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
)

const (
	// backupChunk is the size of the parts in which a backup is streamed.
	backupChunk = 256 << 10
	// backupFlushInterval is how long a partial chunk may wait, so that the client does not time
	// out.
	backupFlushInterval = time.Second
)

// StateBackuper is an [Admin] whose backups can leave out events, and yet keep the states of replicated objects.
type StateBackuper interface {
	// BackupStates returns a backup with only the states of replicated objects as events.  If there
	// is any such state, it first calls mayReadStates, and fails if that does.
	BackupStates(ctx context.Context, mayReadStates func() error) (io.WriterTo, error)
}

func backupStatesOf(ctx context.Context, a Admin, mayReadStates func() error) (io.WriterTo, error) {
	b, ok := a.(StateBackuper)
	if !ok {
		return nil, python.TypeError.New("this node cannot save the states without the other events")
	}
	return b.BackupStates(ctx, mayReadStates)
}

func (s adminServant) backup(ctx context.Context, args []any) (any, error) {
	reading, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	var b io.WriterTo
	var err error
	if events, states := python.Truth(args[0]), python.Truth(args[1]); states && !events {
		b, err = backupStatesOf(reading, s.admin, func() error { return nil })
	} else {
		b, err = s.admin.Backup(reading, events)
	}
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

// chunkWriter buffers writes and yields them as chunks.
type chunkWriter struct {
	yield func(any, error) bool
	part  []byte
	sent  time.Time
}

// errClientGone stops the backup when the client has closed the stream.
var errClientGone = io.ErrClosedPipe

// Write implements io.Writer.
func (c *chunkWriter) Write(b []byte) (int, error) {
	c.part = append(c.part, b...)
	if len(c.part) >= backupChunk || time.Since(c.sent) > backupFlushInterval {
		return len(b), c.flush()
	}
	return len(b), nil
}

func (c *chunkWriter) flush() error {
	part := c.part
	c.part = make([]byte, 0, cap(part)) // the yielded chunk is still in use
	if len(part) > 0 && !c.yield(part, nil) {
		return errClientGone
	}
	c.sent = time.Now()
	return nil
}
