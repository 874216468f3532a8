package topics

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"sync/atomic"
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
	// A batch has the lines that are ready, up to these limits.  They are several times those of one call
	// of the client, since nothing is sent while the pipe waits for the end of a batch.
	maxBatchLines = 10_000
	maxBatchBytes = 1 << 20
	// With a timeout a batch is this many times smaller, about one call, or it would limit several at once.
	callsPerBatch = 10
)

// line is a message from standard input.
type line struct {
	number int
	text   string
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
	doubts      int           // the number of batches whose outcome is unknown
	appends     atomic.Int64  // the number of finished calls that have published a single line

	mu       sync.Mutex // guards warnings
	warnings io.Writer
}

// standardInput publishes each line as soon as it is there.  Its error names the lines that are in doubt.
func (f *publication) standardInput(cmd *cobra.Command) error {
	p := &pipe{publication: f, timeout: f.env.TypedTimeout(cmd), warnings: cmd.ErrOrStderr()}
	err := f.env.WithEvents(cmd.Context(), func(ctx context.Context, c *events.Client) error {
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
	lines, failed := readLines(ctx, in)
	for {
		first, ok := awaitLine(ctx, lines)
		if !ok {
			break
		}
		publish := func(ctx context.Context) error { return p.publishBatch(ctx, c, first, lines) }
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

// publishBatch publishes a line, and those after it that are ready.
func (p *pipe) publishBatch(ctx context.Context, c *events.Client, next line, lines <-chan line) error {
	maxLines, maxBytes := maxBatchLines, maxBatchBytes
	if p.timeout > 0 {
		maxLines, maxBytes = maxLines/callsPerBatch, maxBytes/callsPerBatch
	}
	for count, size := 1, 0; ; count++ {
		if refusal := p.send(ctx, c, next.text); refusal != nil {
			// The lines before the refused one must still arrive.
			if err := p.flush(ctx, c); err != nil {
				return err
			}
			p.unconfirmed = span{next.number, next.number}
			return refusal
		}
		if !p.skips(next.text) {
			p.unconfirmed = span{cmp.Or(p.unconfirmed.first, next.number), next.number}
		}
		size += len(next.text)
		isFull := count == maxLines || size >= maxBytes
		if isFull || len(lines) == 0 {
			return p.flush(ctx, c)
		}
		next = <-lines
	}
}

// skips reports whether a line is blank.  With --string, such lines are messages too.
func (p *pipe) skips(text string) bool { return !p.allText && strings.TrimSpace(text) == "" }

// send begins to publish a line.
func (p *pipe) send(ctx context.Context, c *events.Client, text string) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if p.skips(text) {
		return nil
	}
	ctx, cancel := p.limited(ctx)
	defer cancel()
	if p.needsDurableTopic() {
		defer p.appends.Add(1)
		return p.messages(ctx, c, []string{text})
	}
	return c.PublishAsync(ctx, p.topic, p.value(text))
}

// flush waits for the outcome of the unconfirmed lines.  If that is unknown, it only warns, since a node
// that was frozen or without a quorum may yet publish them, and the pipe has then lost nothing.
func (p *pipe) flush(ctx context.Context, c *events.Client) error {
	if p.unconfirmed == (span{}) {
		return nil
	}
	ctx, cancel := p.limited(ctx)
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

// limited returns the context for one wait.
func (p *pipe) limited(ctx context.Context) (context.Context, context.CancelFunc) {
	if p.timeout <= 0 {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, p.timeout)
}

// readLines reads in a goroutine of its own, since a read from a terminal cannot be interrupted.
func readLines(ctx context.Context, in io.Reader) (lines <-chan line, failed <-chan error) {
	out, end := make(chan line, readAheadLines), make(chan error, 1)
	go func() {
		defer close(out)
		scanner := textfile.NewScanner(in, events.MaxEventBytes)
		for number := 1; ctx.Err() == nil && scanner.Scan(); number++ {
			select {
			case out <- line{number, scanner.Text()}:
			case <-ctx.Done():
			}
		}
		end <- cmp.Or(context.Cause(ctx), scanner.Err())
	}()
	return out, end
}
