package ledger

import (
	"fmt"
	"math/bits"
)

// Fate is the outcome of a call, as its caller sees it.
type Fate uint8

// The fates of a call.
const (
	Unsent      Fate = iota // the call was never begun
	Acked                   // a reply arrived, possibly an exception that the method raised
	Sent                    // a one-way call was written; no reply is expected
	NotExecuted             // it failed, and surely did not run
	Unknown                 // it failed, and may have run
	fates       = 5
)

// Journal records the fate of each call of one run, in 4 bits of memory each (at times up to 8, as
// memory grows by doubling).  Different callers may record concurrently; the calls of one caller
// are recorded sequentially, in any order.
type Journal struct {
	run     uint64
	callers []calls
}

// calls holds the states of one caller's calls, two per byte.  Chunk i holds firstChunk<<i calls,
// starting at number firstChunk<<i - firstChunk.  Growing thus copies no states, and a caller with
// few calls needs little memory.
type calls struct {
	chunks [][]byte
	_      [40]byte // padding against false sharing between callers
}

const firstChunk = 128 // number of calls in chunk 0

// state packs two facts about a call into 4 bits: its fate, and how often it was seen in ledgers
// (0, 1, or 2 for more).
type state uint8

const maxSeen = 2

func newState(f Fate, seen int) state { return state(f) + fates*state(seen) }
func (s state) fate() Fate            { return Fate(s % fates) }
func (s state) seen() int             { return int(s / fates) }

// NewJournal returns an empty journal for the callers numbered 0 to callers-1.
func NewJournal(run uint64, callers int) *Journal {
	return &Journal{run: run, callers: make([]calls, callers)}
}

// Run is the number in the ids of this run.
func (j *Journal) Run() uint64 { return j.run }

// Note records the fate of the call id, replacing any earlier one.  It panics if id belongs to
// another run or an unknown caller, or if f is invalid.  Callers must number their calls without
// large gaps, since skipped numbers take memory too.
func (j *Journal) Note(id ID, f Fate) {
	if id.Run() != j.run || int64(id.Caller()) >= int64(len(j.callers)) || f >= fates {
		panic(fmt.Sprintf("ledger: note fate %d of run %#x, caller %d in the journal of run %#x with %d callers",
			f, id.Run(), id.Caller(), j.run, len(j.callers)))
	}
	c := &j.callers[id.Caller()]
	chunk, _ := place(id.Call())
	for len(c.chunks) <= chunk {
		c.chunks = append(c.chunks, make([]byte, firstChunk/2<<len(c.chunks)))
	}
	c.set(id.Call(), newState(f, 0))
}

// place returns the chunk of a call, and its index in that chunk.
func place(call uint32) (chunk int, at uint64) {
	n := uint64(call) + firstChunk
	chunk = bits.Len64(n) - bits.Len64(firstChunk)
	return chunk, n - firstChunk<<chunk
}

// get returns the state of a call, which is Unsent if the call was never noted.
func (c *calls) get(call uint32) state {
	chunk, at := place(call)
	if chunk >= len(c.chunks) {
		return newState(Unsent, 0)
	}
	return state(c.chunks[chunk][at/2] >> (at % 2 * 4) & 0xf)
}

// set stores the state of a call.  Its chunk must exist.
func (c *calls) set(call uint32, s state) {
	chunk, at := place(call)
	b, shift := &c.chunks[chunk][at/2], at%2*4
	*b = *b&^(0xf<<shift) | byte(s)<<shift
}

// each calls do for every call that was begun, in order, and stores the state that do returns.
func (j *Journal) each(do func(caller, call uint32, s state) state) {
	for caller := range j.callers {
		c := &j.callers[caller]
		end := uint64(firstChunk)<<len(c.chunks) - firstChunk
		for n := range min(end, 1<<32) {
			call := uint32(n)
			if s := c.get(call); s.fate() != Unsent {
				c.set(call, do(uint32(caller), call, s))
			}
		}
	}
}
