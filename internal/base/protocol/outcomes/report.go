package outcomes

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"
)

const (
	// Annotation carries a caller's report on a request for the members of a group.
	Annotation = "PCFL"
	// ReportInterval is the least time between two reports of one caller about one group.
	ReportInterval = time.Second

	maxReportBytes = 1024
	// maxReportAge is how long failures wait for a request to carry them.  Older failures are
	// dropped, because a node would mistake them for new ones.
	maxReportAge = 30 * time.Second
)

// report is the content of the [Annotation], as JSON.
type report struct {
	Failed     Tally   `json:"failed"`
	Unreadable float64 `json:"unreadable,omitempty"`
}

// ParseReport checks what a caller has sent.  caller is its authenticated name, and may be empty.
func ParseReport(data []byte, caller string) (Update, error) {
	if len(data) > maxReportBytes {
		return Update{}, fmt.Errorf("it has %d bytes, want at most %d", len(data), maxReportBytes)
	}
	var r report
	if err := json.Unmarshal(data, &r); err != nil {
		return Update{}, err
	}
	if err := r.Failed.Check(); err != nil {
		return Update{}, err
	}
	failed := r.Failed.Sum()
	if r.Unreadable < 0 || r.Unreadable > failed {
		return Update{}, errors.New("the unreadable results are no part of its failures")
	}
	return Update{
		Reported: failed, Unreadable: r.Unreadable,
		ReportedClasses: r.Failed,
		Callers:         callerTally(caller, failed),
	}, nil
}

// Denial is the update for one call that a node has denied to a caller.
func Denial(caller string) Update {
	return Update{Rejected: 1, Classes: Tally{Denied: 1}, Callers: callerTally(caller, 1)}
}

func callerTally(caller string, count float64) (t Tally) {
	if caller != "" {
		t.Add(fmt.Sprintf("%.64s", caller), count)
	}
	return t
}

// Failures are the failed calls that a caller has yet to report about one group.  The zero value is
// ready, and safe for concurrent use.
//
// Reports travel on member lookups.  So the nodes never hear of the failures of a stock client, of calls
// to a "PYRO:" URI, or of a client that exits within a few seconds.
type Failures struct {
	mu       sync.Mutex // guards what follows
	pending  report
	failed   time.Time // time of the latest failure
	reported time.Time
	isWanted bool // the resolver of the group takes reports
}

// Add counts a failed call.  isUnreadable says that the server has answered it with a result.
func (f *Failures) Add(class string, isUnreadable bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.dropStaleLocked()
	f.failed = time.Now()
	f.pending.Failed.Add(Class(class), 1)
	if isUnreadable {
		f.pending.Unreadable++
	}
}

// AwaitRequest reports whether failures are waiting to be sent with the next member lookup.
func (f *Failures) AwaitRequest() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.dropStaleLocked()
	return f.isWanted && len(f.pending.Failed) > 0
}

func (f *Failures) dropStaleLocked() {
	if time.Since(f.failed) > maxReportAge {
		f.pending = report{}
	}
}

type failuresKey struct{}

// WithFailures returns a context for a member lookup, from which [TakeReport] takes the failures in
// f.  The lookup must be for the same group as f.
func WithFailures(ctx context.Context, f *Failures) context.Context {
	return context.WithValue(ctx, failuresKey{}, f)
}

// TakeReport returns the report that a request should carry, or nil.  Each failure is reported only
// once.
func TakeReport(ctx context.Context) []byte {
	f, ok := ctx.Value(failuresKey{}).(*Failures)
	if !ok {
		return nil
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.isWanted = true
	f.dropStaleLocked()
	if len(f.pending.Failed) == 0 || time.Since(f.reported) < ReportInterval {
		return nil
	}
	data, _ := json.Marshal(f.pending) // names and finite numbers always encode
	f.pending, f.reported = report{}, time.Now()
	return data
}
