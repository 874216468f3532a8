package replica

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/builds"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/varint"
)

// snapshot is the state right after an event, which is a mark or a step of a state transfer.
type snapshot struct {
	mark  uint64
	after uint64 // the event up to which the log may be purged; or 0
	state []byte // wrapped in the claim at the mark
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
	m.skippedBytes, m.quietSince = 0, time.Now()
	if m.claim != m.ownClaim || m.claim.Offset == 0 {
		return nil // The vote is among other replicas, whose build may encode the state differently.
	}
	if divided && m.isComparable(briefSampling) {
		m.logger.Error("the replicas disagree, and no state has a majority: none of them saves a snapshot")
	}
	m.snapshot = nil
	object, all, err := m.state.snapshot()
	if err != nil {
		m.logger.Error("no snapshot", slog.Any("error", err))
		return nil
	}
	m.snapshot = &snapshot{number, after, m.claim.Wrap(all)}
	own := vote{number, m.id, checksums{results: m.state.sum}}
	if !m.unstable {
		sum := sha256.Sum256(object)
		own.checksums.object = binary.BigEndian.Uint64(sum[:])
	}
	m.queue.post(own.event())
	return nil
}

// A replica runs no calls while it samples its snapshots, so the time for that is limited.
const (
	// briefSampling follows a vote without a majority.  All replicas pause, perhaps at every mark.
	briefSampling = 50 * time.Millisecond
	// thoroughSampling is for a replica that would otherwise stop.  The majority serves meanwhile.
	thoroughSampling = 10 * time.Second
)

// isComparable reports whether Snapshot is deterministic.  If not, the replica compares only the
// results of calls from now on.
func (m *member) isComparable(limit time.Duration) bool {
	if !m.unstable && !m.state.isStable(limit) {
		m.unstable = true
		m.logger.Warn("Snapshot is not deterministic, so replicas cannot compare their states")
	}
	return !m.unstable
}

// countVote counts a vote.  The replica saves its snapshot if it is the one chosen, and stops if
// the majority has another state.
func (m *member) countVote(number uint64, r *varint.Reader) error {
	cast := readVote(r)
	if err := r.End(); err != nil {
		return err
	}
	if cast.mark >= stepRequest {
		switch {
		case cast.mark == stepOrder && cast.member == m.id:
			m.saveUnvoted(number)
		case cast.mark == stepDigest:
			m.compareDigest(cast)
		}
		return nil
	}
	v := &m.state.votes
	decided := v.count(cast)
	own, voted := v.of(m.id)
	if voted && slices.ContainsFunc(v.cast, func(c vote) bool { return c.checksums.results != own.results }) {
		m.noteDisagreement(v.mark)
	}
	if v.agreed == nil || !voted || m.snapshot == nil {
		return nil
	}
	// A majority whose snapshots are not deterministic has no checksum of the object.  A restarted
	// replica may still have one, since gob encodes a map with one entry in only one way.
	objectDiffers := v.agreed.object != 0 && own.object != v.agreed.object
	if own.results != v.agreed.results || (objectDiffers && m.isComparable(thoroughSampling)) {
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
		if err == nil && s.after > 0 {
			err = m.log.purge(ctx, s.after+1)
		}
		if err != nil && err != errSuperseded && ctx.Err() == nil {
			m.failedToSave(err)
		}
	})
}

// part is one of the events into which a snapshot is split.
type part struct {
	mark, place, parts uint64
	data               []byte
}

func readPart(e event) (part, error) {
	r := newReader(e.data)
	p := part{r.Uint(), r.Uint(), r.Uint(), r.Rest()}
	return p, r.Err()
}

func (p part) isLast() bool { return p.place+1 == p.parts }

func (p part) event() []byte {
	return append(varint.AppendUint(make([]byte, 0, len(p.data)+64), p.mark, p.place, p.parts), p.data...)
}

var errSuperseded = errors.New("replica: another replica has begun to save this snapshot, or a later one")

// writeSnapshot appends a snapshot, and then purges the earlier ones.
func writeSnapshot(ctx context.Context, log eventLog, mark uint64, state []byte) error {
	chunks := slices.Collect(slices.Chunk(state, maxEventBytes-64))
	parts := uint64(len(chunks))
	begin, err := beginSnapshot(ctx, log, part{mark, 0, parts, chunks[0]})
	for i := uint64(1); i < parts && err == nil; i++ {
		err = log.append(ctx, 0, part{mark, i, parts, chunks[i]}.event())
	}
	if err != nil {
		return err
	}
	return log.purge(ctx, begin)
}

// beginSnapshot appends the first part of a snapshot, and returns its number.  Snapshots begin in
// the order of their marks, so that a slow replica cannot purge a later one.
func beginSnapshot(ctx context.Context, log eventLog, head part) (uint64, error) {
	for checked := uint64(0); ; {
		first, last, err := log.bounds(ctx)
		superseded := false
		if err == nil && first <= last && checked < last {
			err = scan(ctx, log, checked+1, func(e event) bool {
				p, _ := readPart(e)
				checked, superseded = e.number, p.mark >= head.mark
				return !superseded && checked < last
			})
		}
		if superseded {
			return 0, errSuperseded
		}
		if err == nil {
			err = log.append(ctx, last+1, head.event())
		}
		if err != errConflict {
			return last + 1, err
		}
	}
}

// snapshotReader follows the snapshot topic.  The zero value has read nothing.
type snapshotReader struct {
	newest snapshot // the newest complete one; its mark is zero if there is none

	read       uint64                // number of the last event that was read
	unfinished map[uint64]*assembled // by mark
}

// assembled holds the first parts of a snapshot.
type assembled struct {
	parts uint64
	data  []byte
}

// update reads the new events.  If a part was purged before it could be read, there is a newer snapshot, so it goes
// on until the topic has stopped growing.
func (s *snapshotReader) update(ctx context.Context, log eventLog) error {
	for {
		first, last, err := log.bounds(ctx)
		if err != nil || first > last || last <= s.read {
			return err
		}
		var malformed error
		err = scan(ctx, log, s.read+1, func(e event) bool {
			s.read, malformed = e.number, s.add(e)
			return malformed == nil && e.number < last
		})
		if err != nil || malformed != nil {
			return cmp.Or(err, malformed)
		}
	}
}

func (s *snapshotReader) add(e event) error {
	if e.data == nil {
		return nil
	}
	p, err := readPart(e)
	if err != nil {
		return fmt.Errorf("replica: snapshot: event %d: %w", e.number, err)
	}
	a := cmp.Or(s.unfinished[p.mark], &assembled{})
	if p.place != a.parts || p.mark <= s.newest.mark { // The first parts are purged, or it is superseded.
		return nil
	}
	a.parts, a.data = a.parts+1, append(a.data, p.data...)
	if s.unfinished == nil {
		s.unfinished = make(map[uint64]*assembled)
	}
	s.unfinished[p.mark] = a
	if p.isLast() {
		s.newest = snapshot{mark: p.mark, state: a.data}
		maps.DeleteFunc(s.unfinished, func(mark uint64, _ *assembled) bool { return mark <= p.mark })
	}
	return nil
}

// restore replaces the state with a snapshot.  After an error the replica does not serve.
func (m *member) restore(ctx context.Context, s snapshot) error {
	claim, state, err := builds.Unwrap(s.state)
	if err != nil {
		return err
	}
	m.skippedBytes, m.quietSince = m.estimateSkippedBytes(ctx), time.Now()
	m.object.Lock()
	defer m.object.Unlock()
	if err := m.state.restore(state); err != nil {
		m.abandonClaim()
		return err
	}
	m.claim, m.snapshot = claim, nil
	m.state.votes.calls = int(s.mark - m.state.votes.mark) // an estimate, so that restarts do not postpone the next mark
	m.settle(func(p *pending) (*outcome, bool) { return m.state.results.lookup(p.session, p.sequence) })
	if claim != m.door.currentClaim() {
		m.abandonClaim()
	}
	m.advance(s.mark)
	return nil
}

// abandonClaim ends the replica's service without having seen the rest of its claim.  So its calls may have run.
func (m *member) abandonClaim() {
	m.joined.Store(0)
	m.endServing(func(p *pending) { p.finish(outcome{}, errHandover) })
}
