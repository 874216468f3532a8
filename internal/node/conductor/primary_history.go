package conductor

import (
	"fmt"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/varint"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/versions"
)

// The records of primary mode.  Both begin with the term of their engine, by which a writer
// recognizes its own record after an append whose outcome is unknown.
const (
	// recordCommit has the results of a batch, and then the state after it, or nothing if the batch
	// did not change the state.  For a batch that does not fit, see [recordCommitPart].
	recordCommit recordKind = 10
	// recordUsed lists the URIs of the stock servers that may still run or receive a request of
	// this leader or an earlier one, least recently used first.  The primary is last.
	recordUsed recordKind = 11
)

func commitRecord(term uint64, results, state []byte) []byte {
	return append(varint.AppendBytes(numbersRecord(recordCommit, term), results), state...)
}

func usedRecord(term uint64, members []string) []byte {
	b := numbersRecord(recordUsed, term)
	for _, uri := range members {
		b = varint.AppendBytes(b, uri)
	}
	return b
}

// history is the committed state of an object in primary mode, as computed from its log.
type history struct {
	state   storedState // nil before the first checkpoint
	through uint64      // number of the last commit, or what the checkpoint after it covers
	results *results
	tail    int  // bytes of the records after the last checkpoint, or after the snapshot of the chain
	changed bool // there is a commit after the last checkpoint
	parts   stateReader
	commits commitReader
	// early has the results that came before their recordDelta, whose id is earlyID.
	early   []byte
	earlyID uint64

	// The engine consumes and clears the next two fields.
	used []string // members that other leaders have used, as in a recordUsed
	// strays are calls that nodes appended for active mode after it was sealed.  A stray has run
	// only if results has its key.
	strays []fsm.Event
}

// add applies the next event of the log.
func (h *history) add(e *fsm.Event) error {
	if len(e.Data) == 0 {
		return fsm.ErrCorrupt
	}
	h.tail += len(e.Data)
	d := newReader(e.Data[1:])
	switch kind := recordKind(e.Data[0]); {
	case isStatePart(e.Data), kind == recordChainState:
		state, err := h.parts.add(e.Data, h.through)
		if state != nil {
			h.adopt(state)
		}
		return err
	case kind == recordCommit:
		return h.addCommit(e.Number, e.Data)
	case kind == recordCommitPart:
		commit, err := h.commits.add(e.Data)
		if commit == nil {
			return err
		}
		return h.addCommit(e.Number, commit)
	case kind == recordResults:
		if id := d.Uint(); id != h.earlyID {
			h.early, h.earlyID = nil, id
		}
		h.early = append(h.early, d.Rest()...)
	case kind == recordDelta && h.chain() != nil:
		return h.addDelta(e)
	case kind == recordUsed:
		h.used = nil
		for d.Uint(); d.More(); {
			h.used = append(h.used, string(d.Bytes()))
		}
	case kind == recordReset:
		h.used = append(h.used, string(d.Rest()))
	case kind == recordKeyedCall:
		h.strays = append(h.strays, *e)
	case kind == 0 || kind > lastRecordKind:
		return fmt.Errorf("a record of kind %d: %w", kind, versions.ErrNewer)
	}
	return d.Err()
}

// addCommit applies a [recordCommit] that ends in the event with that number.
func (h *history) addCommit(number uint64, record []byte) error {
	if h.plain() == nil { // a later checkpoint covers the commit
		return nil
	}
	d := newReader(record[1:])
	d.Uint()
	if err := h.results.apply(d.Bytes()); err != nil {
		return err
	}
	if d.More() {
		h.state = plainState(d.Rest())
	}
	h.through, h.changed = number, true
	return d.Err()
}

func (h *history) addDelta(e *fsm.Event) error {
	r, _, err := parseDelta(e.Data)
	if err != nil {
		return err
	}
	if r.id == h.earlyID {
		r.results = append(h.early, r.results...)
	}
	next := *h.chain()
	next.head = mark{r.id, e.Number}
	h.state, h.through = &next, e.Number
	h.changed = true
	h.early = nil
	return h.results.apply(r.results)
}

// lastRecordKind is the highest kind that this version has reserved.
const lastRecordKind = recordCommitPart

// plain returns the state if it is a plain one, and otherwise nil.
func (h *history) plain() plainState {
	s, _ := h.state.(plainState)
	return s
}

// chain returns the state if it is a chain, and otherwise nil.
func (h *history) chain() *chain {
	c, _ := h.state.(*chain)
	return c
}

// beginsLike reports whether the state is a chain with the snapshot of c.
func (h *history) beginsLike(c *chain) bool {
	own := h.chain()
	return own != nil && own.snapshot == c.snapshot
}

// needsSnapshot reports whether the deltas of a chain outweigh its snapshot.
func (h *history) needsSnapshot() bool {
	c := h.chain()
	return c != nil && h.tail > max(compactBytes, c.size+h.results.size())
}

// saved returns a checkpoint of the committed state.
func (h *history) saved() *savedState {
	return &savedState{through: h.through, state: h.state.withTail(h.tail), results: h.results.clone()}
}

// adopt replaces the state and the results with those of a checkpoint.
func (h *history) adopt(s *savedState) {
	h.state, h.through, h.results = s.state, s.through, s.results.clone()
	h.tail, h.changed = s.state.savedTail(), false
	h.strays = slices.DeleteFunc(h.strays, func(e fsm.Event) bool { return e.Number <= s.through })
}
