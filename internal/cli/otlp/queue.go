package otlp

import (
	"fmt"
	"strconv"
	"sync/atomic"

	sdk "go.opentelemetry.io/otel/sdk/trace"
)

// queue bounds the spans that wait for the exporter, and counts those that it drops.  The SDK's
// batch processor would drop them without telling anybody.  With a queue of the same size in front
// of it, it never has to.
type queue struct {
	sdk.SpanProcessor // the batch processor
	size              int64
	waiting, dropped  atomic.Int64
}

// newQueue returns the queue in front of e.  size is the value of OTEL_BSP_MAX_QUEUE_SIZE; as in the
// SDK, one that is not valid means the default.
func newQueue(e *exporter, size string) *queue {
	n, err := strconv.Atoi(size)
	if err != nil || n < 1 {
		n = sdk.DefaultMaxQueueSize
	}
	e.queue = &queue{size: int64(n)}
	e.queue.SpanProcessor = sdk.NewBatchSpanProcessor(e, sdk.WithMaxQueueSize(n))
	return e.queue
}

// OnEnd implements sdk.SpanProcessor.
func (q *queue) OnEnd(s sdk.ReadOnlySpan) {
	if !s.SpanContext().IsSampled() {
		return
	}
	if q.waiting.Add(1) > q.size {
		q.waiting.Add(-1)
		q.dropped.Add(1)
		return
	}
	q.SpanProcessor.OnEnd(s)
}

// takeLoss returns an error about the spans that were dropped since its last call, or nil.
func (q *queue) takeLoss() error {
	n := q.dropped.Swap(0)
	if n == 0 {
		return nil
	}
	return fmt.Errorf("%d spans were dropped: the collector is slow or unreachable, and the queue of %d is full (OTEL_BSP_MAX_QUEUE_SIZE)", n, q.size)
}
