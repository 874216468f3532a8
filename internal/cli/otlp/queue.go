package otlp

import (
	"fmt"
	"strconv"
	"sync/atomic"

	sdk "go.opentelemetry.io/otel/sdk/trace"
)

// queue bounds the spans that wait for the exporter, and counts the dropped spans.  The SDK's batch
// processor would drop spans silently.  This queue sits in front of it and has the same size, so the
// processor never overflows.
type queue struct {
	sdk.SpanProcessor // the batch processor
	size              int64
	waiting, dropped  atomic.Int64
}

// newQueue returns the queue in front of e.  size is the value of OTEL_BSP_MAX_QUEUE_SIZE.  As in
// the SDK, an invalid value means the default.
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
