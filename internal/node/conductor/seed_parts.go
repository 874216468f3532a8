package conductor

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// inspectFirst is [fence.inspect] for the state that an object starts with.  That may be large, as after
// a restore without states.  So a member may answer that its tables follow in parts, and inParts is then set.
func (v *supervisor) inspectFirst(ctx context.Context, d *Definition, m endpoint, term uint64, unlessInitial bool) (x *inspection, inParts bool) {
	canStoreChain := d.hasPackageMethods() && d.mode() == ModePrimary
	if !d.hasPackageMethods() || d.comparesStates() {
		return v.fence.inspect(ctx, m, term, d.Get), false
	}
	x = v.fence.inspect(ctx, m, term, d.Get, "dump", unlessInitial)
	if x.err != nil {
		return x, false
	}
	payload, _ := x.state.Payload()
	inParts = string(payload) == marshalNone
	if inParts && !canStoreChain {
		x.state, x.err = x.invoke(d.Get)
		return x, false
	}
	return x, inParts
}

const marshalNone, marshalFalse = "N", "F"

// isInitial reports whether the member has declined to return a state that is only its initial object.
func (x *inspection) isInitial() bool {
	if x.err != nil || x.kind().needsProbe() {
		return false
	}
	payload, _ := x.state.Payload()
	return string(payload) == marshalFalse
}

// seedFromParts writes the first checkpoint, with a chain whose snapshot a member returns in parts.
func (v *supervisor) seedFromParts(ctx context.Context, source *inspection) error {
	chunks := span{id: rand.Uint64()}
	size, err := v.copyParts(source, &chunks)
	if err == nil {
		return v.replaceState(&savedState{state: newChain(chunks, size, chunks.last)})
	}
	// Purge the chunks, or the log would grow with each attempt.  This is safe, because no later
	// leader has written before them.
	v.cluster.Apply(context.WithoutCancel(ctx), fsm.Command{Kind: fsm.KindPurge, Name: topicOf(v.object), Number: chunks.last + 1})
	return fmt.Errorf("member %s: %w", source.uri, err)
}

// copyParts appends the parts of a member's state to the log, and returns their size.
func (v *supervisor) copyParts(source *inspection, chunks *span) (size int, err error) {
	for {
		piece, err := source.conn.stepBytes(joinedGet, "next")
		if err != nil || len(piece) == 0 {
			return size, err
		}
		for part := range slices.Chunk(piece, maxRecordBytes) {
			number, err := v.appendAsLeader(partRecord(recordChunk, chunks.id, part))
			if err != nil {
				return size, err
			}
			chunks.first = cmp.Or(chunks.first, number)
			chunks.last = number
		}
		size += len(piece)
	}
}
