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

// Receipt is the trace of one call to a group: which members were tried, with what result, and how
// long it took.  [WithReceipt] and [Proxy.LastCall] provide one.  It is a [slog.LogValuer] for
// logs, and its String is for people.
type Receipt struct {
	Group   string
	Method  string
	Outcome core.CallOutcome
	Took    time.Duration // includes all attempts, the backoff between them, and resolving the members
	Members int           // number of members known when the call began; 0 if it had to resolve them
	// Age is the time from the last confirmation of the member list to the start of the call.
	Age time.Duration
	// Tries are the attempts, in order.  If there are more than 32, it has the first and the last 31.
	Tries []Try
}

// Try is one attempt at a call, at one member.
type Try struct {
	Member  python.URI
	After   time.Duration // time from the start of the call to this attempt
	Connect time.Duration // time spent connecting; 0 if the member was already connected
	Took    time.Duration // includes Connect
	Outcome core.CallOutcome
	Err     error // nil if the call succeeded
}

// maxTries bounds the attempts that are remembered.
const maxTries = 32

type receiptKey struct{}

// WithReceipt returns a context whose calls through a [Proxy] fill in r when they end.  It is for
// one call at a time: each call overwrites r.
func WithReceipt(ctx context.Context, r *Receipt) context.Context {
	return context.WithValue(ctx, receiptKey{}, r)
}

// ReceiptFrom returns what [WithReceipt] set; nil if nobody asks for a receipt.
func ReceiptFrom(ctx context.Context) *Receipt {
	r, _ := ctx.Value(receiptKey{}).(*Receipt)
	return r
}

// LastCall returns the receipt of the call that ended last, whichever goroutine made it.  It
// returns nil before the first call, and without [Options].KeepReceipt.  The caller must not change
// the receipt.
func (p *Proxy) LastCall() *Receipt { return p.last.Load() }

// String returns a line for the call, and one for each attempt.
func (r *Receipt) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s of %s: %v in %v", oneLine.Replace(r.Method), oneLine.Replace(r.Group), r.Outcome, short(r.Took))
	if r.Members > 0 {
		fmt.Fprintf(&b, "; %d members known, as of %v before", r.Members, short(r.Age))
	}
	for i := range r.Tries {
		t := &r.Tries[i]
		fmt.Fprintf(&b, "\n  after %v: %s, %v in %v", short(t.After), oneLine.Replace(address(t.Member)), t.Outcome, short(t.Took))
		if t.Connect > 0 {
			fmt.Fprintf(&b, " (%v to connect)", short(t.Connect))
		}
		if t.Err != nil {
			fmt.Fprintf(&b, ": %s", oneLine.Replace(t.Err.Error()))
		}
	}
	return b.String()
}

// oneLine keeps a name or a remote error from adding a line that looks like an attempt.
var oneLine = strings.NewReplacer("\n", `\n`, "\r", `\r`)

// LogValue implements [slog.LogValuer].
func (r *Receipt) LogValue() slog.Value {
	return slog.GroupValue(slog.String("group", r.Group), slog.String("method", r.Method), slog.String("outcome", r.Outcome.String()),
		slog.Duration("took", r.Took), slog.Int("members", r.Members), slog.Duration("age", r.Age), logTries(r.Tries))
}

// logTries returns one string per attempt, because slog's handlers print nested groups badly.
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

// short rounds d to about three significant digits.
func short(d time.Duration) time.Duration {
	for unit := time.Microsecond; unit < time.Hour; unit *= 10 {
		if d < 100*unit {
			return d.Round(unit / 10)
		}
	}
	return d
}
