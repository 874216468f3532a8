// Package breakdown collects where and why the calls of a load test were slow or failed: the attempts
// at each member, the error messages, and the retries and hedges.
//
// Its input is the [failover.Receipt] of each call, which Go and Python clients both fill in.
package breakdown

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/report"
)

// Bounds of the memory, since servers choose their addresses and messages.
const (
	maxMembers      = 256  // further members count as otherMembers
	maxMessages     = 1000 // further messages are counted only by their kind, in the phases
	maxMessageBytes = 300
	maxLatency      = 10 * time.Minute
	shownMessages   = 10
	otherMembers    = "other"
)

// Collector adds up the calls of one run.  The zero value is useful, and safe for concurrent use.
type Collector struct {
	observed        string // the group whose proxy reports its retries; set before the first call
	started         atomic.Bool
	retries, hedges atomic.Int64

	mu       sync.Mutex // protects what follows
	untraced bool       // a client could not report its attempts
	members  map[address]*member
	messages map[report.Message]*report.Message // keyed by member and pattern
}

// address identifies a member.  Unlike its text, it costs no allocation.
type address struct {
	host, socket string
	port         int
}

type member struct {
	report.Member
	latency *hdrhistogram.Histogram
}

var _ failover.Observer = (*Collector)(nil)

// Group implements [failover.Observer], for one proxy.  A receipt does not tell a hedge from a retry,
// and omits a hedge that lost.
func (c *Collector) Group(name string) failover.GroupObserver {
	c.observed = name
	return c
}

// ObserveCall implements [failover.GroupObserver].
func (c *Collector) ObserveCall(core.Observation) {}

// ObserveEvent implements [failover.GroupObserver].
func (c *Collector) ObserveEvent(e failover.Event) {
	switch {
	case !c.started.Load():
	case e == failover.EventRetry:
		c.retries.Add(1)
	case e == failover.EventHedge:
		c.hedges.Add(1)
	}
}

// Start ends the warm-up, whose retries and hedges do not count.
func (c *Collector) Start() {
	if !c.started.Load() { // load first, to avoid a contended write on every call
		c.started.Store(true)
	}
}

// Expect lists a member even if it gets no call.
func (c *Collector) Expect(uri python.URI) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.memberLocked(uri)
}

// Add records a call that ended with err.
func (c *Collector) Add(r *failover.Receipt, err error) {
	if (r.Group == "" || r.Group != c.observed) && len(r.Tries) > 1 {
		c.retries.Add(int64(len(r.Tries) - 1))
	}
	var text, pattern string
	if err != nil {
		text = firstLine(err.Error())
		pattern = withoutNumbers(text)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.untraced = c.untraced || (err == nil && len(r.Tries) == 0)
	last := ""
	for i, try := range r.Tries {
		m := c.memberLocked(try.Member)
		last = m.Address
		switch {
		case errors.Is(try.Err, context.Canceled):
			m.Abandoned++
		case try.Err != nil, err != nil && i == len(r.Tries)-1: // the second case is a wrong answer
			m.Failed++
		default:
			m.Good++
			_ = m.latency.RecordValue(int64(min(max(try.Took, 0), maxLatency))) // the clamped value cannot fail
		}
	}
	if err != nil {
		c.addMessageLocked(last, text, pattern)
	}
}

// numbers matches the decimal and hexadecimal numbers, such as ids and times, that vary in a message.  It
// also matches the line of a Python file, which does not vary.
var numbers = regexp.MustCompile(`\.py:[0-9]+|\b[0-9a-f]*[0-9][0-9a-f]*\b|[0-9]+`)

func withoutNumbers(text string) string {
	return numbers.ReplaceAllStringFunc(text, func(match string) string {
		if strings.HasPrefix(match, ".py:") {
			return match
		}
		return "N"
	})
}

func firstLine(text string) string {
	text, _, _ = strings.Cut(text, "\n")
	if len(text) > maxMessageBytes {
		text = strings.ToValidUTF8(text[:maxMessageBytes], "") + "…"
	}
	return text
}

func (c *Collector) memberLocked(uri python.URI) *member {
	at := address{uri.Host, uri.Socket, uri.Port}
	if m := c.members[at]; m != nil {
		return m
	}
	name := uri.Location()
	if len(c.members) >= maxMembers {
		at, name = (address{}), otherMembers
		if c.members[at] != nil {
			return c.members[at]
		}
	}
	if c.members == nil {
		c.members = map[address]*member{}
	}
	c.members[at] = &member{report.Member{Address: name}, hdrhistogram.New(100, int64(maxLatency), 3)}
	return c.members[at]
}

// addMessageLocked counts messages together that differ only in numbers, and then shows their pattern.
func (c *Collector) addMessageLocked(member, text, pattern string) {
	key := report.Message{Member: member, Text: pattern}
	m := c.messages[key]
	switch {
	case m == nil && len(c.messages) == maxMessages:
		return
	case m == nil:
		if c.messages == nil {
			c.messages = map[report.Message]*report.Message{}
		}
		m = &report.Message{Member: member, Text: text}
		c.messages[key] = m
	case m.Text != text:
		m.Text = pattern
	}
	m.Count++
}

// Fill sets the members, messages and attempts of a report.  If a call had no receipt, as a batched
// publish, it sets only the messages.
func (c *Collector) Fill(rep *report.Report) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, m := range c.messages {
		rep.Messages = append(rep.Messages, *m)
	}
	slices.SortFunc(rep.Messages, func(a, b report.Message) int {
		return cmp.Or(cmp.Compare(b.Count, a.Count), cmp.Compare(a.Member, b.Member), cmp.Compare(a.Text, b.Text))
	})
	rep.Messages = rep.Messages[:min(len(rep.Messages), shownMessages)]
	if c.untraced {
		return
	}
	rep.Attempts = &report.Attempts{Retries: c.retries.Load(), Hedges: c.hedges.Load()}
	for _, m := range slices.SortedFunc(maps.Values(c.members), func(a, b *member) int { return cmp.Compare(a.Address, b.Address) }) {
		packed := hdrhistogram.NewPacked(100, int64(maxLatency), 3)
		packed.MergeFrom(m.latency)
		m.Latency = report.LatencyOf(packed, true)
		rep.Members = append(rep.Members, m.Member)
	}
}
