package workload

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"
)

// Gaps measures how long a client had to wait for a good answer, per round.
type Gaps struct {
	mu      sync.Mutex // guards the following
	last    time.Time
	longest time.Duration
	rounds  []time.Duration
	answers int       // number of good answers
	more    sync.Cond // tells that answers has grown
}

// NewGaps returns a Gaps that has seen no answer.
func NewGaps() *Gaps {
	g := &Gaps{}
	g.more.L = &g.mu
	return g
}

// Good notes a good answer.
func (g *Gaps) Good() {
	g.mu.Lock()
	defer g.mu.Unlock()
	now := time.Now()
	if !g.last.IsZero() {
		g.longest = max(g.longest, now.Sub(g.last))
	}
	g.last = now
	g.answers++
	g.more.Broadcast()
}

// Await returns when there are n good answers more.
func (g *Gaps) Await(n int) { g.AwaitUntil(context.Background(), n) }

// AwaitUntil returns true when there are n good answers more, or false when ctx has ended.
func (g *Gaps) AwaitUntil(ctx context.Context, n int) bool {
	defer context.AfterFunc(ctx, func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.more.Broadcast()
	})()
	g.mu.Lock()
	defer g.mu.Unlock()
	for until := g.answers + n; g.answers < until; {
		if ctx.Err() != nil {
			return false
		}
		g.more.Wait()
	}
	return true
}

// Next ends a round and returns its longest gap.
func (g *Gaps) Next() time.Duration {
	g.mu.Lock()
	defer g.mu.Unlock()
	longest := g.longest
	g.rounds, g.longest = append(g.rounds, longest), 0
	return longest
}

func (g *Gaps) String() string {
	g.mu.Lock()
	defer g.mu.Unlock()
	sorted := slices.SortedFunc(slices.Values(g.rounds), cmp.Compare)
	return fmt.Sprintf("longest gap per round: median %v, worst %v of %d",
		sorted[len(sorted)/2].Round(10*time.Microsecond), sorted[len(sorted)-1].Round(10*time.Microsecond), len(sorted))
}

// Answers returns the number of good answers.
func (g *Gaps) Answers() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.answers
}
