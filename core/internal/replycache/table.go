package replycache

import (
	"math/bits"
	"sync/atomic"
	"unsafe"
)

// A table is a piece of memory, in the byte order of the machine:
//
//	header      1 page
//	sessions    256 pages, an entry of 64 bytes for each
//	blocks      pages that sessions take for records, and for answers that are too large for these
//
// A session has up to ten blocks of records. The first has the slots 0 to 15, the second the next
// 16, and each further one as many as all before it.
const (
	pageBytes   = 4096
	recordBytes = 256
	entryBytes  = 64
	maxSessions = 1 << 14

	firstSlots = pageBytes / recordBytes
	maxBlocks  = 10
	// MaxSlots limits the slots of a session.
	MaxSlots = firstSlots << (maxBlocks - 1)

	headBytes = pageBytes + maxSessions*entryBytes // offset of the first block

	// headPieces is how many pieces of a file hold the header and the entries.  The last of them
	// holds the first blocks too.
	headPieces = (headBytes + pieceBytes - 1) / pieceBytes
)

// magic begins each table, and must change whenever the layout does.  It also rejects a table from a
// machine with another byte order.
const magic = 0x5043_414e_5357_0001

type header struct {
	magic     uint64
	id        [16]byte
	size      uint64
	keep      atomic.Int64  // the longest time, in seconds, for which a session is kept
	died      atomic.Int64  // Unix time at which the owner was first found dead, or 0
	heartbeat atomic.Int64  // Unix time of the owner's latest heartbeat, in nanoseconds
	fence     atomic.Uint32 // not 0: no more calls run, see the package comment
}

// entry is a session in the table.
type entry struct {
	session atomic.Uint64            // its [Token.session]; 0 if there is none
	blocks  [maxBlocks]atomic.Uint32 // number of the first page, from 1; 0: there is no such block yet
}

// record is a slot of a session.
type record struct {
	word  atomic.Uint64 // number of the call, then 8 bits of state
	size  uint32        // length of the reply, in bytes
	page  uint32        // first page (1-based) of the block for large replies; 0 if there is none
	pages uint32        // size of that block, in pages
	small [recordBytes - 20]byte
}

// The states of a call, in the low bits of record.word.
const (
	stateRunning = 1 + iota
	stateRefused // the call will never run
	stateSmall   // the reply is in record.small
	stateLarge   // the reply is in the block for large replies
	stateLost    // the call ran, but its reply was too large for the table
	stateEvicted // the call ran, but its reply has made room for others

	stateBits = 8
)

func word(number uint64, state uint64) uint64 { return number<<stateBits | state }

func stateOf(word uint64) uint64 { return word & (1<<stateBits - 1) }

// memory is a table, of this process or another one. It stays mapped as long as somebody refers to
// it.
type memory struct {
	data []byte
}

func (m *memory) header() *header { return (*header)(unsafe.Pointer(&m.data[0])) }

// entry returns a session's entry in the table.
func (m *memory) entry(session uint64) *entry {
	i := int(session % maxSessions)
	return (*entry)(unsafe.Pointer(&m.data[pageBytes+i*entryBytes]))
}

// block returns the memory of n pages, starting at page first, or nil if they are out of range.
func (m *memory) block(first, n uint32) []byte {
	start := headBytes + (int64(first)-1)*pageBytes
	end := start + int64(n)*pageBytes
	if first == 0 || end > int64(len(m.data)) {
		return nil
	}
	return m.data[start:end:end]
}

// blockOf returns the session's block that holds a slot, and the slot's index in that block.
func blockOf(slot uint) (block int, i uint) {
	block = bits.Len(slot / firstSlots)
	if block > 0 {
		i = firstSlots << (block - 1)
	}
	return block, slot - i
}

// pagesOf is how many pages a block of records has.
func pagesOf(block int) uint32 { return 1 << max(block-1, 0) }

// recordAt returns record i of the block that begins at first.
func recordAt(first *record, i uint) *record {
	return (*record)(unsafe.Add(unsafe.Pointer(first), i*recordBytes))
}

// record returns the record of a slot, or nil if its block does not exist yet.
func (m *memory) record(e *entry, slot uint) *record {
	block, i := blockOf(slot)
	if block >= maxBlocks {
		return nil
	}
	b := m.block(e.blocks[block].Load(), pagesOf(block))
	if b == nil {
		return nil
	}
	return recordAt((*record)(unsafe.Pointer(&b[0])), i)
}

// read returns the state and the reply of the call with that number.  The owner may be writing the
// record concurrently, so read retries if r.word changes during the copy, like a seqlock.
func (m *memory) read(r *record, number uint64) Answer {
	for {
		w := r.word.Load()
		switch {
		case w>>stateBits > number:
			return Answer{State: Forgotten}
		case w>>stateBits < number:
			return Answer{State: NeverRuns}
		}
		var a Answer
		switch stateOf(w) {
		case stateRunning:
			return Answer{State: Running}
		case stateRefused:
			return Answer{State: NeverRuns}
		case stateSmall:
			a = Answer{Answered, append([]byte(nil), r.small[:min(int(r.size), len(r.small))]...)}
		case stateLarge:
			b := m.block(r.page, r.pages)
			a = Answer{Answered, append([]byte(nil), b[:min(int(r.size), len(b))]...)}
		case stateEvicted:
			return Answer{State: Forgotten}
		default:
			return Answer{State: Lost}
		}
		if r.word.CompareAndSwap(w, w) { // a plain load could be reordered before the reads above
			return a
		}
	}
}

// State is the state of a call.  Its text is sent to clients, and must not change.
type State string

// The states.
const (
	Running   State = "running"    // the call may still be answered
	NeverRuns State = "never runs" // the call was not executed, and never will be
	Answered  State = "answered"   // the call was executed
	Lost      State = "the method ran, and its answer was too large to be kept"
	// Interrupted is the state of a call whose process died while it ran.
	Interrupted State = "the server died while the method ran"
	// Suspended is the state of a call whose process hangs while it runs.
	Suspended State = "the server hangs while the method runs"
	// Forgotten is the state of a call whose slot was reused, whose reply was evicted, or whose
	// session is gone.
	Forgotten State = "the answer is not kept any more"
	// Elsewhere says that this store has nothing to do with the call.
	Elsewhere State = "this server knows nothing of the call"
)

// Answer is the state of a call.  Data holds the reply if the state is Answered.
type Answer struct {
	State State
	Data  []byte
}
