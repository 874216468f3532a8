package expose

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Contract is the retry policy and the deadline of a method.  The server declares it ([Options],
// [Method]) and sends it in the handshake, and proxies follow it.
//
// Plain, Idempotent, ReadOnly, Once and Numbered say whether a call may run more than once, and so
// whether a proxy may retry it when its outcome is unknown.  Within adds a deadline, and Hedged
// allows hedged requests:
//
//	"balance": expose.ReadOnly.Within(200 * time.Millisecond)
//
// A retry may run late, after the calls of other clients.  So a method that sets or deletes
// something is idempotent only if there is a single writer: otherwise the retry could undo a later,
// acknowledged write.
type Contract uint64

// The retry policies.  Idempotent allows more than Plain, and ReadOnly more than Idempotent.
const (
	Plain      Contract = iota // not safe to run twice: never retried when the outcome is unknown
	Idempotent                 // running again, even later, has no further effect: may be retried
	ReadOnly                   // has no effect: may be retried and hedged
	Once                       // the server has a reply cache, where proxies query the outcome: retried only if it did not run
	Numbered                   // all members deduplicate calls by idempotency key, so each runs once; package replica declares it
)

// A Contract packs the retry policy into the lowest bits, then a bit for Hedged, and the deadline
// in milliseconds into the upper half.  So it stays a comparable constant.
const (
	repeatBits    Contract = 7
	hedgeBit      Contract = 8
	deadlineShift          = 32
	maxDeadline            = 1<<31 - 1 // in milliseconds: 24 days
)

// Within returns c with a deadline for each call of the method, retries included.  It applies to
// callers that set no deadline or a later one.  Fractions of a millisecond are rounded up; zero
// removes the deadline.
func (c Contract) Within(d time.Duration) Contract {
	ms := min((max(d, 0)+time.Millisecond-1)/time.Millisecond, maxDeadline)
	return c&(repeatBits|hedgeBit) | Contract(ms)<<deadlineShift
}

// Deadline returns the time that a call of the method may take; 0 means that the callers decide.
func (c Contract) Deadline() time.Duration {
	return time.Duration(c>>deadlineShift) * time.Millisecond
}

// Hedged returns c with early hedging: a slow call is also sent to a second replica, after the same
// delay as a ReadOnly call.  It affects only Idempotent, whose calls are otherwise hedged later.
func (c Contract) Hedged() Contract {
	if c.Repeat() == Idempotent {
		c |= hedgeBit
	}
	return c
}

// MayHedge reports whether two replicas may run a call at the same time.
func (c Contract) MayHedge() bool { return c.Repeat() == ReadOnly || c&hedgeBit != 0 }

// Repeat returns the retry policy alone: Plain, Idempotent, ReadOnly, Once or Numbered.
func (c Contract) Repeat() Contract { return c & repeatBits }

// repeatNames are the names of the constants, in their order.
var repeatNames = [...]string{"plain", "idempotent", "read-only", "once", "numbered"}

// String returns for example "idempotent, hedged, within 200ms".
func (c Contract) String() string {
	parts := []string{repeatNames[c.Repeat()]}
	if c&hedgeBit != 0 {
		parts = append(parts, "hedged")
	}
	if d := c.Deadline(); d > 0 {
		parts = append(parts, "within "+d.String())
	}
	return strings.Join(parts, ", ")
}

// Annotation PCCT has up to three lines for a method.  Programs that know only the first one ignore
// the others, which have no "=":
//
//	balance=1
//	balance hedged
//	balance within 200
const (
	hedgedWord = "hedged"
	withinWord = "within"
)

// AppendContracts appends the contracts of an object's methods in the format of annotation PCCT,
// sorted by name.
func AppendContracts(dst []byte, contracts map[string]Contract) []byte {
	for _, name := range slices.Sorted(maps.Keys(contracts)) {
		c := contracts[name]
		if c.Repeat() != Plain {
			dst = fmt.Appendf(dst, "%s=%d\n", name, c.Repeat())
		}
		if c&hedgeBit != 0 {
			dst = fmt.Appendf(dst, "%s %s\n", name, hedgedWord)
		}
		if d := c.Deadline(); d > 0 {
			dst = fmt.Appendf(dst, "%s %s %d\n", name, withinWord, d.Milliseconds())
		}
	}
	return dst
}

// ParseContracts reads annotation PCCT.  It ignores what it does not know: a later version or
// another program may have written it.
func ParseContracts(text []byte) map[string]Contract {
	cs := make(map[string]Contract)
	for line := range bytes.Lines(text) {
		line := string(bytes.TrimSuffix(line, []byte("\n")))
		if name, number, ok := strings.Cut(line, "="); ok {
			if n, err := strconv.ParseUint(number, 10, 8); err == nil && n > 0 && n < uint64(len(repeatNames)) {
				cs[name] = cs[name]&^repeatBits | Contract(n)
			}
			continue
		}
		switch words := strings.Fields(line); {
		case len(words) == 2 && words[1] == hedgedWord:
			cs[words[0]] |= hedgeBit
		case len(words) == 3 && words[1] == withinWord:
			if ms, err := strconv.ParseUint(words[2], 10, 31); err == nil {
				cs[words[0]] = cs[words[0]].Within(time.Duration(ms) * time.Millisecond)
			}
		}
	}
	for name, c := range cs {
		if c.Repeat() != Idempotent {
			c &^= hedgeBit
		}
		cs[name] = c
		if c == Plain {
			delete(cs, name)
		}
	}
	return cs
}
