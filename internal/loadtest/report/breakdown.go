package report

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// Member counts the attempts at one server, over the whole run.  A call has several attempts if it was
// retried or hedged.
type Member struct {
	Address   string  `json:"address"`   // host:port
	Good      int64   `json:"good"`      // successful attempts
	Failed    int64   `json:"failed"`    // the call may have succeeded elsewhere
	Abandoned int64   `json:"abandoned"` // cancelled because a later attempt was answered first
	Latency   Latency `json:"latency"`   // successful attempts only, each timed from its own start
}

// Message is an error message, and the number of calls that failed with it.
type Message struct {
	Member string `json:"member"` // address of the last attempt; empty if there was none
	Text   string `json:"text"`   // first line of the message; if the numbers in it varied, each is replaced by N
	Count  int64  `json:"count"`  // number of calls that failed with this message
}

// Attempts counts what the clients sent beyond one attempt for each call.
type Attempts struct {
	Retries int64 `json:"retries"` // attempts after a failure, or in parallel to one at a silent member
	Hedges  int64 `json:"hedges"`  // attempts in parallel to a slow one
}

func (r *Report) describeAttempts() string {
	a := r.Attempts
	if a == nil {
		return ""
	}
	text := fmt.Sprintf("%s retried and %s hedged attempts for %s calls", formatInt(a.Retries), formatInt(a.Hedges), formatInt(r.Total.ended()))
	if a.Hedges > 0 {
		text += "; hedging hides slow members, and Python clients do not hedge slow calls by default: compare with --no-hedging"
	}
	return text
}

func (r *Report) textMembers(b *strings.Builder) {
	if len(r.Members) > 0 {
		t := table{}
		t.add("member", "ok", "failed", "abandoned", "p50", "p90", "p99", "p99.9", "p99.99", "max")
		for _, m := range r.Members {
			t.add(append([]string{plain(m.Address), formatInt(m.Good), formatInt(m.Failed), formatInt(m.Abandoned)}, m.Latency.cells()...)...)
		}
		t.write(b, "")
		b.WriteByte('\n')
	}
	if r.Attempts != nil {
		writeWrapped(b, "attempts   ", r.describeAttempts())
	}
}

func (r *Report) textMessages(b *strings.Builder) {
	for _, m := range r.Messages {
		where := ""
		if m.Member != "" {
			where = " at " + m.Member
		}
		writeWrapped(b, "message    ", plain(fmt.Sprintf("%s ×%s: %s", formatInt(m.Count), where, m.Text)))
	}
}

// breakdown adds up the members, messages and attempts.  If a report has no attempts, the sum has
// neither attempts nor members.
func (m *merger) breakdown() error {
	sum := m.sum
	sum.Members, sum.Messages, sum.Attempts = []Member{}, []Message{}, new(Attempts)
	for _, r := range m.reports {
		for _, v := range r.Messages {
			if i := slices.IndexFunc(sum.Messages, func(o Message) bool { return o.Member == v.Member && o.Text == v.Text }); i >= 0 {
				sum.Messages[i].Count += v.Count
			} else {
				sum.Messages = append(sum.Messages, v)
			}
		}
	}
	slices.SortStableFunc(sum.Messages, func(a, b Message) int { return cmp.Compare(b.Count, a.Count) })
	for _, r := range m.reports {
		if r.Attempts == nil {
			sum.Members, sum.Attempts = []Member{}, nil
			return nil
		}
		sum.Attempts.Retries += r.Attempts.Retries
		sum.Attempts.Hedges += r.Attempts.Hedges
		for _, v := range r.Members {
			i := slices.IndexFunc(sum.Members, func(o Member) bool { return o.Address == v.Address })
			if i < 0 {
				sum.Members = append(sum.Members, v)
				continue
			}
			old := sum.Members[i]
			latency, err := sumLatencies([]Latency{old.Latency, v.Latency})
			if err != nil {
				return fmt.Errorf("member %s: %w", v.Address, err)
			}
			sum.Members[i] = Member{v.Address, old.Good + v.Good, old.Failed + v.Failed, old.Abandoned + v.Abandoned, latency}
		}
	}
	return nil
}
