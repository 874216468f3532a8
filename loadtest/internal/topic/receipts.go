package topic

import (
	"encoding/binary"
	"fmt"
	"sync"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/ledger"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/report"
)

// A message is the id of its call, the time when the call was due, and padding.  The time is in
// nanoseconds since receipts.epoch, and 0 if the latency is not to be recorded.
const (
	idBytes     = len(ledger.ID{})
	headerBytes = idBytes + 8
)

const (
	minLatency = 100 * time.Nanosecond
	maxLatency = 10 * time.Minute
)

// receipts records the events that the subscriber receives.  It is safe for concurrent use.
type receipts struct {
	epoch   time.Time
	changed chan struct{} // wakes await after a new offset or a failure

	mu          sync.Mutex // protects what follows
	byOffset    []receipt
	distinct    uint64
	redelivered int64
	latency     *hdrhistogram.Histogram
	err         error // first reason why the record is incomplete
}

// receipt is kept for each event of the run, and takes 17 bytes of the generator's memory.
type receipt struct {
	id       ledger.ID
	received bool
}

func newReceipts() *receipts {
	return &receipts{epoch: time.Now(), changed: make(chan struct{}, 1), latency: hdrhistogram.New(int64(minLatency), int64(maxLatency), 3)}
}

// message encodes an event.  With a zero due time its latency is not recorded.
func (r *receipts) message(id ledger.ID, due time.Time, size int) []byte {
	b := make([]byte, size)
	copy(b, id[:])
	if !due.IsZero() {
		binary.BigEndian.PutUint64(b[idBytes:], uint64(max(due.Sub(r.epoch), 1)))
	}
	return b
}

func (r *receipts) add(offset uint64, message []byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(message) < headerBytes {
		r.failLocked(fmt.Errorf("offset %d has %d bytes, want at least %d", offset, len(message), headerBytes))
		return
	}
	for uint64(len(r.byOffset)) <= offset {
		r.byOffset = append(r.byOffset, receipt{})
	}
	earlier := r.byOffset[offset]
	// If the topic has reused the offset, the earlier event leaves the ledger and counts as lost.
	r.byOffset[offset] = receipt{ledger.ID(message), true}
	if earlier.received {
		r.redelivered++
		return
	}
	r.distinct++
	if due := time.Duration(binary.BigEndian.Uint64(message[idBytes:])); due > 0 {
		r.latency.RecordValue(int64(min(time.Since(r.epoch)-due, maxLatency)))
	}
	r.signal()
}

func (r *receipts) fail(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.failLocked(err)
}

func (r *receipts) failLocked(err error) {
	if r.err == nil {
		r.err = err
	}
	r.signal()
}

func (r *receipts) signal() {
	select {
	case r.changed <- struct{}{}:
	default:
	}
}

// await waits for the offsets 1 to last.  It records a failure if none arrives for the timeout.
func (r *receipts) await(last uint64, timeout time.Duration) {
	for {
		r.mu.Lock()
		n, err := r.distinct, r.err
		r.mu.Unlock()
		if n >= last || err != nil {
			return
		}
		select {
		case <-r.changed:
		case <-time.After(timeout):
			r.fail(fmt.Errorf("the subscriber received %d of %d events, and then none for %v", n, last, timeout))
		}
	}
}

// ledger yields the id at each offset, and then the failure, if any.
func (r *receipts) ledger(yield func(ledger.ID, error) bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, e := range r.byOffset {
		if e.received && !yield(e.id, nil) {
			return
		}
	}
	if r.err != nil {
		yield(ledger.ID{}, r.err)
	}
}

func (r *receipts) delivery() *report.Delivery {
	r.mu.Lock()
	defer r.mu.Unlock()
	packed := hdrhistogram.NewPacked(int64(minLatency), int64(maxLatency), 3)
	packed.MergeFrom(r.latency)
	return &report.Delivery{Latency: report.LatencyOf(packed, true), Redelivered: r.redelivered}
}
