package naming

import (
	"context"
	"io"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
)

// Backup streams a backup of the cluster's state to w.  If events is set, it includes the events of
// durable topics.  Otherwise it also lacks the states of replicated objects, which [Client.BackupStates]
// keeps.  The client's timeout applies to each chunk.  After an error w may hold a partial backup: discard
// it and call again.  The serializer json cannot carry a backup.
func (c *Client) Backup(ctx context.Context, w io.Writer, events bool) error {
	return c.backup(ctx, w, events)
}

// BackupStates is like [Client.Backup] without events, but includes the states of replicated objects.
func (c *Client) BackupStates(ctx context.Context, w io.Writer) error {
	return c.backup(ctx, w, false, true)
}

func (c *Client) backup(ctx context.Context, w io.Writer, args ...any) error {
	var stream *core.Stream
	err := within(ctx, c.opts.Timeout, func(ctx context.Context) error { return c.call(ctx, c.admin, "backup", &stream, args...) })
	if err != nil {
		return err
	}
	defer stream.Close(ctx)
	for {
		var part []byte
		err := within(ctx, c.opts.Timeout, func(ctx context.Context) error { return stream.Next(ctx, &part) })
		if err == io.EOF {
			return nil
		}
		if err == nil {
			_, err = w.Write(part)
		}
		if err != nil {
			return err
		}
	}
}

// Backup is [Client.Backup] as a function.
func Backup(ctx context.Context, c *Client, w io.Writer, events bool) error {
	return c.Backup(ctx, w, events)
}

// within runs f with a timeout of d.
func within(ctx context.Context, d time.Duration, f func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	return f(ctx)
}
