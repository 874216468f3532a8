package counter

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"strconv"
	"strings"
	"sync"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/ledger"
)

// ErrStale is the error for a stale read: a total that lacks a call which was acknowledged, or seen
// by another read, before this call began.  A linearizable object never returns one.
var ErrStale = errors.New("stale answer")

// Caller calls the counter.
type Caller interface {
	Call(ctx context.Context, method string, out any, args ...any) error
}

// Client calls a counter, and keeps the journal of its increments.  It numbers them itself, because
// the generator's numbers count reads too, and each gap would make the state grow.  Different
// callers may use it at the same time.
type Client struct {
	object  Caller
	prefix  string // start of this run's caller names, so that runs can share a counter
	journal *ledger.Journal
	next    []uint32 // number of each caller's next increment

	mu   sync.Mutex // protects seen
	seen int64      // the highest total of any answer
}

// NewClient returns a client for the callers 0 to callers-1 of a run.
func NewClient(object Caller, run uint64, callers int) *Client {
	return &Client{object: object, prefix: fmt.Sprintf("%x/", run), journal: ledger.NewJournal(0, callers), next: make([]uint32, callers)}
}

// Increment adds one.
func (c *Client) Increment(ctx context.Context, caller uint32) error {
	call := c.next[caller]
	c.next[caller]++
	err := c.total(ctx, 1, "increment", c.prefix+strconv.FormatUint(uint64(caller), 10), int64(call))
	// The method never raises.  So an exception comes from the nodes, and acknowledges nothing.
	fate := ledger.Unknown
	switch {
	case err == nil, errors.Is(err, ErrStale):
		fate = ledger.Acked
	case core.OutcomeOf(err) == core.CallNotExecuted:
		fate = ledger.NotExecuted
	}
	c.journal.Note(ledger.NewID(0, caller, call), fate)
	return err
}

// Read reads the total.
func (c *Client) Read(ctx context.Context) error { return c.total(ctx, 0, "read") }

// total calls a method that raises the counter by adds, and checks the result for staleness.  It
// must read the lower bound before the call, or a concurrent call's reply could make a correct
// result look stale.
func (c *Client) total(ctx context.Context, adds int64, method string, args ...any) error {
	least := c.see(0) + adds
	var total int64
	if err := c.object.Call(ctx, method, &total, args...); err != nil {
		return err
	}
	c.see(total)
	if total < least {
		return ErrStale
	}
	return nil
}

// see notes a total, and returns the highest so far.
func (c *Client) see(total int64) int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.seen = max(c.seen, total)
	return c.seen
}

// Judge compares the journal with the counter's ledger.  All callers must have ended.
func (c *Client) Judge(ctx context.Context) (ledger.Verdict, error) {
	return c.journal.Judge(c.ledger(ctx))
}

// Forget removes this run's calls from the ledger, so that the state does not grow with each run.
func (c *Client) Forget(ctx context.Context) error {
	return c.object.Call(ctx, "forget", nil, c.prefix)
}

// ledger yields each call as often as the state has it.
func (c *Client) ledger(ctx context.Context) iter.Seq2[ledger.ID, error] {
	return func(yield func(ledger.ID, error) bool) {
		var ranges map[string][]uint32
		if err := c.object.Call(ctx, "ledger", &ranges); err != nil {
			yield(ledger.ID{}, err)
			return
		}
		for name, r := range ranges {
			number, ours := strings.CutPrefix(name, c.prefix)
			if !ours {
				continue
			}
			caller, err := strconv.ParseUint(number, 10, 32)
			if err != nil || len(r)%2 != 0 {
				yield(ledger.ID{}, fmt.Errorf("counter: caller %q has %d bounds: want a number, and pairs", name, len(r)))
				return
			}
			for ; len(r) > 0; r = r[2:] {
				for call := r[0]; call < r[1]; call++ {
					if !yield(ledger.NewID(0, uint32(caller), call), nil) {
						return
					}
				}
			}
		}
	}
}
