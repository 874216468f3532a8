package segments

import (
	"context"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

const (
	// scrubAfter delays the first pass, so that it does not compete with the node's start.
	scrubAfter = time.Minute
	// scrubEvery is the pause between two passes over all files.
	scrubEvery = 24 * time.Hour
	// scrubBytesPerSecond limits the reads of a pass.  A terabyte takes 18 hours.
	scrubBytesPerSecond = 16 << 20
)

// scrub verifies the checksums of all segments from time to time, until ctx ends.  Otherwise events
// that nobody reads could decay on one node after the other, until no good copy is left.
func (r *Repairer) scrub(ctx context.Context) {
	for pause := scrubAfter; deadline.Sleep(ctx, pause); pause = scrubEvery {
		var names []string // a pass is long, and must not keep an old state in memory
		for t := range r.View().Topics("") {
			names = append(names, t.Name)
		}
		for _, name := range names {
			t, _ := r.View().Topic(name)
			// Check the newest segments first: they are the ones that a crash tears, and a restart
			// may cut the pass short.
			for _, s := range slices.Backward(slices.Collect(t.Segments(0))) {
				r.verify(ctx, name, ID{t.Created, s.First}, &s, s.Last < t.Last)
				if !deadline.Sleep(ctx, time.Duration(s.Bytes)*time.Second/scrubBytesPerSecond) {
					return
				}
			}
		}
	}
}

// verify repairs a segment if its checksum is wrong.  A segment that is full, and so no longer
// written to, is read from the disk itself, and does not stay in the page cache.
func (r *Repairer) verify(ctx context.Context, topic string, id ID, s *fsm.Segment, full bool) {
	if full {
		uncache(r.Files.file(id))
		defer uncache(r.Files.file(id))
	}
	ok, err := r.Files.isSound(id, s)
	if ok || isGone(r.View(), topic, id) {
		return
	}
	if r.Files.InDiskFullMode() {
		// The file may only lack events that were kept off the disk.  It is repaired when there is room.
		_, _ = r.check(topic, id)
		return
	}
	log := r.Log.With("topic", topic, "file", r.Files.file(id))
	known := len(r.Files.lacks(id)) > 0
	if err == nil {
		err = r.Repair(ctx, topic, id)
	}
	switch {
	case known || ctx.Err() != nil: // Run reports known damage
	case err != nil:
		log.Error("cluster: the scrub found a file of events that is damaged or unreadable, and could not repair it", "err", err)
	default:
		log.Warn("cluster: the scrub found a damaged file of events, and repaired it; check this node's disk")
	}
}
