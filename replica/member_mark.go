package replica

import (
	"context"
	"time"
)

// quietTime is how long after the last mark, join or restore a replica waits before it requests a mark
// that only restarts have made necessary.  Slow replicas have voted by then, and the restarts have probably ended.
const quietTime = 5 * time.Minute

// isMarkDue reports whether the replicas should vote on a snapshot, which lets them purge the log.
func (m *member) isMarkDue() bool {
	v := &m.state.votes
	if v.calls >= m.marks.calls || v.bytes >= m.marks.bytes {
		return true
	}
	isLogLong := m.skippedBytes+v.bytes >= m.marks.bytes
	// Replicas that have crashed since the previous mark count in this vote, but not in the next one.
	lacksVoters := m.snapshot != nil && v.agreed == nil && !v.isDivided()
	return (isLogLong || lacksVoters) && time.Since(m.quietSince) >= quietTime
}

// requestMark starts a vote, unless this replica has already asked for the next one.
func (m *member) requestMark() {
	if mark := m.state.votes.mark; m.asked.Load() <= mark {
		m.asked.Store(mark + 1)
		m.queue.post(appendMark(mark))
	}
}

// estimateSkippedBytes returns about how many bytes the log has after the last mark.  A snapshot does not
// record that, and frequent restarts would otherwise postpone the next mark.
func (m *member) estimateSkippedBytes(ctx context.Context) int {
	size, err := m.log.size(ctx)
	if err != nil { // the next read of the log reports the cause
		return 0
	}
	// The log also keeps the events between the last two marks.
	return max(size-m.marks.bytes, 0)
}
