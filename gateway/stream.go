package gateway

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/jsonext"
)

const (
	// keepaliveInterval is how often an idle event stream sends a comment, since proxies close idle
	// connections, typically after a minute.
	keepaliveInterval = 15 * time.Second
	// closeTimeout bounds closing an item stream at its server.
	closeTimeout = 2 * time.Second
	// lastEvent is the id of the event after which a browser need not connect again.
	lastEvent = "end"
)

// sendStream forwards the items of a stream as they arrive, until the stream or ctx ends.  It
// returns an error only if it has not begun the response.
func (g *Gateway) sendStream(ctx context.Context, w http.ResponseWriter, c *request, s *core.Stream) error {
	reading, stop := lingering(ctx)
	defer stop()
	defer func() {
		late, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeTimeout)
		defer cancel()
		s.Close(late) // an error no longer matters to the client
	}()
	if c.format == asCSV || c.format == asText {
		value, err := collect(reading, c, s, g.opts.MaxResultBytes)
		switch {
		case err != nil:
			return err
		case c.format == asCSV:
			return sendTable(w, value)
		}
		send(w, http.StatusOK, formats[asText].media+"; charset=utf-8", []byte(plainText(value)))
		return nil
	}
	out := newItemWriter(w, c.format)
	defer out.stop()
	if c.format == asEvents {
		out.begin() // the browser waits for the header, and the first event may take hours
	}
	for {
		item, err := c.next(reading, s)
		if err == nil {
			err = ctx.Err()
		}
		switch {
		case ctx.Err() != nil && c.format == asEvents:
			return nil // if the client is still there it connects again, perhaps to another node
		case err == io.EOF:
			out.end()
			return nil
		case err != nil && !out.begun:
			return err // nothing was sent, so the status can still change
		case err != nil:
			g.logTraceback(ctx, c, err)
			out.fail(err)
			return nil
		}
		if out.item(item) != nil {
			return nil // the client has gone
		}
	}
}

// lingering returns a context that ends shortly after ctx.  An item in flight can then still
// arrive, and the stream can be closed at the server.  Otherwise the connection would be cut, after
// which servers keep the stream for half a minute.
func lingering(ctx context.Context) (context.Context, context.CancelFunc) {
	late, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(closeTimeout, cancel) })
	return late, func() {
		stop()
		cancel()
	}
}

// next returns the next item, or io.EOF.  Each item has the timeout of a call, except that
// server-sent events have none.
func (c *request) next(ctx context.Context, s *core.Stream) ([]byte, error) {
	if c.format != asEvents {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, c.timeout)
		defer cancel()
	}
	var item core.Raw
	err := s.Next(ctx, &item)
	if err != nil && err != io.EOF && ctx.Err() != nil {
		err = fmt.Errorf("%w: %w", ctx.Err(), err)
	}
	if core.OutcomeOf(err) == core.CallNotExecuted {
		err = interruptedStream{err}
	}
	return item.Data, err
}

// interruptedStream is the failure of a request for an item that did not reach the server.  The
// method has begun nonetheless, so the client must not be told that it did not run.
type interruptedStream struct{ error }

func (e interruptedStream) Unwrap() error { return e.error }

// CallOutcome is what [core.OutcomeOf] returns for the error.
func (interruptedStream) CallOutcome() core.CallOutcome { return core.CallUnknown }

// collect returns the list of all items.
func collect(ctx context.Context, c *request, s *core.Stream, limit int) (any, error) {
	var list []any
	for size := 0; ; {
		text, err := c.next(ctx, s)
		if err == io.EOF {
			return list, nil
		}
		if err != nil {
			return nil, err
		}
		size += len(text)
		if size > limit {
			return nil, python.ValueError.New("the stream has more than %d bytes: ask for ndjson, which comes item by item", limit)
		}
		value, err := fromJSON(text)
		if err != nil {
			return nil, err
		}
		list = append(list, value)
	}
}

// itemWriter writes items one by one: as a JSON array, as a line of JSON each, or as server-sent
// events (HTML Living Standard, 9.2).
type itemWriter struct {
	w       http.ResponseWriter
	control *http.ResponseController
	format  format
	begun   bool

	mu        sync.Mutex // guards what follows, and writing
	count     int
	keepalive *time.Timer // only for events; nil before the first write, and after the last one
}

func newItemWriter(w http.ResponseWriter, f format) *itemWriter {
	return &itemWriter{w: w, control: http.NewResponseController(w), format: f}
}

// begin sends the header.
func (o *itemWriter) begin() {
	o.begun = true
	media := formats[o.format].media
	if o.format == asJSON {
		media = jsonMedia
	}
	o.w.Header().Set("Content-Type", media)
	o.w.Header().Set("Cache-Control", "no-store")
	o.w.Header().Set("X-Accel-Buffering", "no") // turns off buffering in nginx
	o.w.WriteHeader(http.StatusOK)
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.format == asEvents {
		o.keepalive = time.AfterFunc(keepaliveInterval, o.sendKeepalive)
		o.control.Flush()
	}
}

// sendKeepalive sends a comment, which browsers ignore.
func (o *itemWriter) sendKeepalive() {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.keepalive != nil {
		o.writeLocked(":\n\n") // on error the request's context ends too
	}
}

func (o *itemWriter) writeLocked(format string, args ...any) error {
	if o.keepalive != nil {
		o.keepalive.Reset(keepaliveInterval)
	}
	o.control.SetWriteDeadline(time.Now().Add(writeTimeout))
	// With HTTP/2, a deadline that passes between two writes would reset the stream.
	defer o.control.SetWriteDeadline(time.Time{})
	if _, err := fmt.Fprintf(o.w, format, args...); err != nil {
		return err
	}
	return o.control.Flush()
}

// item sends an item, which is JSON.
func (o *itemWriter) item(text []byte) error {
	text = jsonext.QuoteNonFinite(text)
	if !o.begun {
		o.begin()
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.count++
	switch o.format {
	case asEvents:
		return o.writeLocked("id: %d\ndata: %s\n\n", o.count, oneLine(text))
	case asLines:
		return o.writeLocked("%s\n", oneLine(text))
	}
	if o.count == 1 {
		return o.writeLocked("[%s", text)
	}
	return o.writeLocked(", %s", text)
}

// end writes the terminator after the last item.
func (o *itemWriter) end() {
	if !o.begun {
		o.begin()
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	switch {
	case o.format == asEvents:
		o.writeLocked("event: end\nid: %s\ndata: null\n\n", lastEvent)
	case o.format == asLines:
	case o.count == 0:
		o.writeLocked("[]")
	default:
		o.writeLocked("]")
	}
}

// fail reports an error after some items were sent.  The status cannot change any more, so a client
// that reads an array or lines sees a truncated response.
func (o *itemWriter) fail(err error) {
	_, e := failure(err)
	text := oneLine(exceptionJSON(e))
	o.mu.Lock()
	switch o.format {
	case asEvents:
		o.writeLocked("event: exception\nid: %s\ndata: %s\n\n", lastEvent, text)
	case asLines:
		o.writeLocked("%s\n", text)
	}
	o.mu.Unlock()
	if o.format != asEvents {
		o.stop()
		panic(http.ErrAbortHandler)
	}
}

// stop cancels the keepalive.  It must be called before the handler returns, or the timer could
// write to a finished response.
func (o *itemWriter) stop() {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.keepalive != nil {
		o.keepalive.Stop()
		o.keepalive = nil
	}
	// The HTTP server writes the end of the body after the handler has returned.
	o.control.SetWriteDeadline(time.Now().Add(writeTimeout))
}
