package failover

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// Receipt tells how a call to a group went: which members were tried, what happened to each, and
// how long it took.  [WithReceipt] asks for one, and so does [Proxy.LastCall].  As a
// [slog.LogValuer] it is an attribute for logs, and its String is for people.
type Receipt struct {
	Group   string
	Method  string
	Outcome core.CallOutcome
	Took    time.Duration // with all attempts, the pauses between them, and finding the members
	Members int           // that were known when the call began; 0 if it had to find them
	// Age is how long ago the list of members was confirmed when the call began.
	Age time.Duration
	// Tries are the attempts in their order.  Of more than 32, the first and the latest are kept.
	Tries []Try
}

// Try is one attempt at a call, at one member.
type Try struct {
	Member  python.URI
	After   time.Duration // since the call began
	Connect time.Duration // until the member was connected; 0 if it was already
	Took    time.Duration // with Connect
	Outcome core.CallOutcome
	Err     error // nil if the call succeeded
}

// maxTries bounds the attempts that are remembered.
const maxTries = 32

type receiptKey struct{}

// WithReceipt returns a context whose calls of a [Proxy] store in r how they went, when they end.
// It is for one call at a time: the next one replaces what the last one stored.
func WithReceipt(ctx context.Context, r *Receipt) context.Context {
	return context.WithValue(ctx, receiptKey{}, r)
}

// ReceiptFrom returns what [WithReceipt] set; nil if nobody asks for a receipt.
func ReceiptFrom(ctx context.Context) *Receipt {
	r, _ := ctx.Value(receiptKey{}).(*Receipt)
	return r
}

// LastCall returns the receipt of the call that has ended last, whichever goroutine made it.  It is
// nil before the first, and without [Options].KeepReceipt.  The caller must not change it.
func (p *Proxy) LastCall() *Receipt { return p.last.Load() }

// String returns a line for the call, and one for each attempt.
func (r *Receipt) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s of %s: %v in %v", r.Method, r.Group, r.Outcome, short(r.Took))
	if r.Members > 0 {
		fmt.Fprintf(&b, "; %d members known, as of %v before", r.Members, short(r.Age))
	}
	for i := range r.Tries {
		t := &r.Tries[i]
		fmt.Fprintf(&b, "\n  after %v: %s, %v in %v", short(t.After), address(t.Member), t.Outcome, short(t.Took))
		if t.Connect > 0 {
			fmt.Fprintf(&b, " (%v to connect)", short(t.Connect))
		}
		if t.Err != nil {
			fmt.Fprintf(&b, ": %v", t.Err)
		}
	}
	return b.String()
}

// LogValue implements [slog.LogValuer].
func (r *Receipt) LogValue() slog.Value {
	return slog.GroupValue(slog.String("group", r.Group), slog.String("method", r.Method), slog.String("outcome", r.Outcome.String()),
		slog.Duration("took", r.Took), slog.Int("members", r.Members), slog.Duration("age", r.Age), logTries(r.Tries))
}

// logTries returns the attempts as one text each, as handlers print groups of groups badly.
func logTries(tries []Try) slog.Attr {
	texts := make([]string, len(tries))
	for i, t := range tries {
		texts[i] = fmt.Sprintf("%s %v in %v", address(t.Member), t.Outcome, short(t.Took))
		if t.Err != nil {
			texts[i] += ": " + t.Err.Error()
		}
	}
	return slog.Any("tries", texts)
}

func address(uri python.URI) string {
	_, at, _ := strings.Cut(uri.String(), "@")
	return at
}

// short returns d with three digits or so.
func short(d time.Duration) time.Duration {
	for unit := time.Microsecond; unit < time.Hour; unit *= 10 {
		if d < 100*unit {
			return d.Round(unit / 10)
		}
	}
	return d
}
