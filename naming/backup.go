package naming

import (
	"context"
	"io"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
)

// Backup writes a backup of the cluster's state to w, as it comes from a node, with the events of
// durable topics if events is set.  Each part may take as long as one operation of the client.  An
// error may leave a part of the backup in w: begin anew, and another node may answer.  The
// serializer json cannot carry a backup.
func (c *Client) Backup(ctx context.Context, w io.Writer, events bool) error {
	var stream *core.Stream
	err := within(ctx, c.opts.Timeout, func(ctx context.Context) error { return c.call(ctx, c.admin, "backup", &stream, events) })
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
