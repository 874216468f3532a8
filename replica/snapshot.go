package replica

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"log/slog"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/internal/varint"
)

// snapshot is the state right after a mark.
type snapshot struct {
	mark  uint64
	after uint64 // the previous mark
	state []byte
}

// takeSnapshot takes a snapshot at a mark, and votes with its checksum.
func (m *member) takeSnapshot(number uint64, r *varint.Reader) error {
	after := r.Uint()
	if err := r.End(); err != nil {
		return err
	}
	v := &m.state.votes
	divided := v.isDivided()
	if !v.begin(number, after) {
		return nil
	}
	if divided && m.isComparable() {
		m.logger.Error("the replicas disagree, and no state has a majority: none of them saves a snapshot")
	}
	m.snapshot = nil
	object, all, err := m.state.snapshot()
	if err != nil {
		m.logger.Error("no snapshot", slog.Any("error", err))
		return nil
	}
	m.snapshot = &snapshot{number, after, all}
	own := vote{number, m.id, checksums{results: m.state.sum}}
	if !m.unstable {
		sum := sha256.Sum256(object)
		own.checksums.object = binary.BigEndian.Uint64(sum[:])
	}
	m.queue.post(own.event())
	return nil
}

// isComparable reports whether Snapshot is deterministic.  If not, the replica compares only the
// results of calls from now on.
func (m *member) isComparable() bool {
	if !m.unstable && !m.state.isStable() {
		m.unstable = true
		m.logger.Warn("Snapshot is not deterministic, so replicas cannot compare their states")
	}
	return !m.unstable
}

// countVote counts a vote.  The replica saves its snapshot if it is the one chosen, and stops if
// the majority has another state.
func (m *member) countVote(r *varint.Reader) error {
	cast := readVote(r)
	if err := r.End(); err != nil {
		return err
	}
	v := &m.state.votes
	decided := v.count(cast)
	own, voted := v.of(m.id)
	if v.agreed == nil || !voted || m.snapshot == nil {
		return nil
	}
	if own != *v.agreed && (own.results != v.agreed.results || m.isComparable()) {
		m.logger.Error("this replica has diverged from the majority, and leaves", slog.Uint64("event", v.mark))
		return ErrDisagrees
	}
	if decided && v.saver() == m.id {
		m.save(*m.snapshot)
	}
	m.snapshot = nil
	return nil
}

// save saves a snapshot in the background, and purges the log up to the previous mark.  So replicas
// that lag only a little need no snapshot.
func (m *member) save(s snapshot) {
	m.saving.Go(func() {
		ctx := m.readIndexer.life
		err := writeSnapshot(ctx, m.snapshots, s.mark, s.state)
		if err == nil {
			err = m.log.purge(ctx, s.after+1)
		}
		if err != nil && ctx.Err() == nil {
			m.logger.Warn("snapshot not saved", slog.Any("error", err))
		}
	})
}

// A snapshot is split into several events.  Each has the number of the mark, the index of the part,
// the number of parts, and the part's bytes.

// writeSnapshot appends a snapshot, and then purges the earlier ones.
func writeSnapshot(ctx context.Context, log eventLog, mark uint64, state []byte) error {
	_, last, err := log.bounds(ctx)
	if err != nil {
		return err
	}
	parts := slices.Collect(slices.Chunk(state, maxEventBytes-64))
	for i, part := range parts {
		event := append(varint.AppendUint(make([]byte, 0, len(part)+64), mark, uint64(i), uint64(len(parts))), part...)
		if err := log.append(ctx, 0, event); err != nil {
			return err
		}
	}
	return log.purge(ctx, last+1)
}

// readSnapshot returns the newest complete snapshot, or a nil state if there is none.
func readSnapshot(ctx context.Context, log eventLog) (mark uint64, state []byte, err error) {
	for read := uint64(0); ; {
		first, last, err := log.bounds(ctx)
		if err != nil || last == read {
			return 0, nil, err
		}
		// When a part is gone before it is read, there is a newer snapshot.
		if mark, state, err = newestOf(ctx, log, first, last); err != nil || state != nil {
			return mark, state, err
		}
		read = last
	}
}

// newestOf is readSnapshot for the events from first through last.
func newestOf(ctx context.Context, log eventLog, first, last uint64) (mark uint64, state []byte, err error) {
	unfinished := make(map[uint64][]byte)
	places := make(map[uint64]uint64) // index of the next part, by mark
	for next := first; next <= last && err == nil; {
		var events []event
		if events, err = log.read(ctx, next); err != nil {
			break
		}
		for _, e := range events {
			next = e.number + 1
			if e.data == nil {
				continue
			}
			r := newReader(e.data)
			of, place, parts := r.Uint(), r.Uint(), r.Uint()
			if r.Err() != nil {
				return 0, nil, fmt.Errorf("replica: snapshot: event %d: %w", e.number, r.Err())
			}
			if place != places[of] { // the first parts are purged
				continue
			}
			places[of]++
			unfinished[of] = append(unfinished[of], r.Rest()...)
			if places[of] == parts && of > mark {
				mark, state = of, unfinished[of]
				delete(unfinished, of)
			}
		}
	}
	return mark, state, err
}

// restore restores the newest snapshot, if it is ahead of this replica.
func (m *member) restore(ctx context.Context) (restored bool, err error) {
	mark, state, err := readSnapshot(ctx, m.snapshots)
	if err != nil || mark <= m.applied {
		return false, err
	}
	m.object.Lock()
	defer m.object.Unlock()
	if err := m.state.restore(state); err != nil {
		return false, err
	}
	m.snapshot = nil
	m.settle(func(p *pending) (*outcome, bool) { return m.state.results.lookup(p.session, p.sequence) })
	m.advance(mark)
	return true, nil
}
