package topics

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/display"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/textfile"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/escape"
)

const (
	readAheadLines = 1000
	// A stored batch is one append of the lines that are ready, up to these limits.  The one for bytes
	// leaves room for keys, and for JSON that grows when it is encoded.
	maxStoredLines = 1000
	maxStoredBytes = 256 << 10
	// The limits of a live batch are several times those of one call of the client, since nothing is sent
	// while the pipe waits for the end of a batch.
	maxLiveLines = 10_000
	maxLiveBytes = 1 << 20
	// With a timeout a live batch is this many times smaller, about one call, or it would limit several at once.
	callsPerBatch = 10
)

// line is a message from standard input.
type line struct {
	number  int
	size    int // of its text, in bytes
	message any
}

// span is a range of line numbers.  The zero value is empty.
type span struct{ first, last int }

func (s span) String() string {
	if s.first == s.last {
		return fmt.Sprintf("line %d", s.first)
	}
	return fmt.Sprintf("lines %d to %d", s.first, s.last)
}

// pipe publishes standard input.  It waits for the outcome of each batch before it begins the next, so
// that it notices a failure at once, and knows which lines that concerns.  While no node is reachable
// the client keeps the batch, so the pipe stops reading and the lines stay in order.
type pipe struct {
	*publication
	timeout     time.Duration // limit for each wait for the nodes; zero or less means none
	unconfirmed span          // the lines that are being published
	doubts      int           // the number of live batches whose outcome is unknown

	mu       sync.Mutex // guards warnings
	warnings io.Writer
}

// standardInput publishes each line as soon as it is there.  Its error names the lines that are in doubt.
func (f *publication) standardInput(cmd *cobra.Command) error {
	p := &pipe{publication: f, timeout: f.env.TypedTimeout(cmd), warnings: cmd.ErrOrStderr()}
	err := f.env.WithEvents(cmd.Context(), func(ctx context.Context, c *events.Client) error {
		if err := awaitFirstContact(ctx, c, f.env.Timeout); err != nil {
			return err
		}
		return p.run(ctx, c, cmd.InOrStdin())
	})
	switch {
	case p.unconfirmed != span{}:
		return fmt.Errorf("%v may not be published, and later lines are not: %w", p.unconfirmed, err)
	case err == nil && p.doubts > 0:
		return errors.New("some lines may not be published, see above")
	}
	return err
}

func (p *pipe) run(ctx context.Context, c *events.Client, in io.Reader) error {
	lines, failed := p.readLines(ctx, in)
	publishBatch := p.storeBatch
	if p.live {
		publishBatch = p.sendBatch
	}
	for {
		first, ok := awaitLine(ctx, lines)
		if !ok {
			break
		}
		publish := func(ctx context.Context) error { return publishBatch(ctx, c, first, lines) }
		if err := p.reportingOutages(ctx, c, publish); err != nil {
			return err
		}
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if err := <-failed; err != nil {
		hint := fmt.Sprintf("give lines of UTF-8 or UTF-16 text, of at most %d bytes", events.MaxEventBytes)
		return env.UsageError(fmt.Errorf("standard input: %w", err), hint)
	}
	return nil
}

// awaitLine returns the next line.  It returns false at the end of the input, or if ctx has ended and no
// line is left that was read before.
func awaitLine(ctx context.Context, lines <-chan line) (next line, ok bool) {
	select {
	case next, ok = <-lines:
	case <-ctx.Done():
		if len(lines) > 0 {
			next, ok = <-lines
		}
	}
	return next, ok
}

// storeBatch stores a line, and those after it that are ready.
func (p *pipe) storeBatch(ctx context.Context, c *events.Client, first line, lines <-chan line) error {
	batch := []line{first}
	for size := first.size; len(batch) < maxStoredLines && size < maxStoredBytes && len(lines) > 0; {
		next := <-lines
		batch = append(batch, next)
		size += next.size
	}
	return p.storeLines(ctx, c, batch)
}

// storeLines stores the lines in order.  The client repeats an append until it knows the outcome, and the
// nodes apply it once.
func (p *pipe) storeLines(ctx context.Context, c *events.Client, batch []line) error {
	p.unconfirmed = span{batch[0].number, batch[len(batch)-1].number}
	messages := make([]any, len(batch))
	for i := range batch {
		messages[i] = batch[i].message
	}
	wait, cancel := limited(ctx, p.timeout)
	defer cancel()
	err := p.store(wait, c, messages...)
	if _, isUnsent := errors.AsType[*core.LocalError](err); isUnsent && len(batch) > 1 {
		// The client has refused a line, and those before it must still arrive.
		half := len(batch) / 2
		if err := p.storeLines(ctx, c, batch[:half]); err != nil {
			return err
		}
		return p.storeLines(ctx, c, batch[half:])
	}
	if err == nil {
		p.unconfirmed = span{}
	}
	return err
}

// sendBatch sends a line, and those after it that are ready, to the present subscribers.
func (p *pipe) sendBatch(ctx context.Context, c *events.Client, next line, lines <-chan line) error {
	maxLines, maxBytes := maxLiveLines, maxLiveBytes
	if p.timeout > 0 {
		maxLines, maxBytes = maxLines/callsPerBatch, maxBytes/callsPerBatch
	}
	for count, size := 1, 0; ; count++ {
		if refusal := p.send(ctx, c, next.message); refusal != nil {
			// The lines before the refused one must still arrive.
			if err := p.flush(ctx, c); err != nil {
				return err
			}
			p.unconfirmed = span{next.number, next.number}
			return refusal
		}
		p.unconfirmed = span{cmp.Or(p.unconfirmed.first, next.number), next.number}
		size += next.size
		isFull := count == maxLines || size >= maxBytes
		if isFull || len(lines) == 0 {
			return p.flush(ctx, c)
		}
		next = <-lines
	}
}

// send begins to publish a live event.
func (p *pipe) send(ctx context.Context, c *events.Client, message any) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	ctx, cancel := limited(ctx, p.timeout)
	defer cancel()
	return c.PublishAsync(ctx, p.topic, message)
}

// flush waits for the outcome of the unconfirmed lines.  If that is unknown, it only warns, since a node
// that was frozen or without a quorum may yet publish them, and the pipe has then lost nothing.
func (p *pipe) flush(ctx context.Context, c *events.Client) error {
	if p.unconfirmed == (span{}) {
		return nil
	}
	ctx, cancel := limited(ctx, p.timeout)
	defer cancel()
	err := c.Flush(ctx)
	mayArrive := core.OutcomeOf(err) == core.CallUnknown && ctx.Err() == nil
	if mayArrive {
		p.warn(fmt.Sprintf("%v may not be published: %s", p.unconfirmed, p.reason(err)))
		p.doubts++
	} else if err != nil {
		return err
	}
	p.unconfirmed = span{}
	return nil
}

func (p *pipe) warn(text string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	escape.Fprintln(p.warnings, "pyro-cluster: events pub:", text)
}

// reason returns the text of an error for a warning.
func (p *pipe) reason(err error) string { return env.Printable(display.ErrorText(err.Error())) }

// limited returns the context for one wait.  A timeout of zero or less means none.
func limited(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	if timeout <= 0 {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, timeout)
}

// readLines reads in a goroutine of its own, since a read from a terminal cannot be interrupted.  It skips
// blank lines, except with --string.
func (f *publication) readLines(ctx context.Context, in io.Reader) (lines <-chan line, failed <-chan error) {
	out, end := make(chan line, readAheadLines), make(chan error, 1)
	go func() {
		defer close(out)
		scanner := textfile.NewScanner(in, events.MaxEventBytes)
		for number := 1; ctx.Err() == nil && scanner.Scan(); number++ {
			text := scanner.Text()
			if !f.allText && strings.TrimSpace(text) == "" {
				continue
			}
			select {
			case out <- line{number, len(text), f.value(text)}:
			case <-ctx.Done():
			}
		}
		end <- cmp.Or(context.Cause(ctx), scanner.Err())
	}()
	return out, end
}
