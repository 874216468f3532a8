package conductor

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/core/pipeline"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// The protocol of chains between the leader and a server of the Python package.  It uses only the two
// state methods, which are the ones that clients cannot call.
//
//	pc_get_state()                        with annotationDelta: (delta, is a snapshot, sizes), or a plain state
//	pc_get_state("snapshot", head)        freezes the committed state for this connection, and returns its mark
//	pc_get_state("dump")                  returns the latest state; or freezes it and returns None, if it has large tables
//	pc_get_state("dump", True)            the same, but returns False if the member has only its initial object
//	pc_get_state("next")                  returns its next bytes, and none at its end
//	pc_set_state("rewind", head)          rolls back what is not known to be committed, and returns the mark then
//	pc_set_state("apply", data, begins, mark)
//	                                      takes bytes of the chain, which begin a snapshot if begins is set.
//	                                      With a mark they are the last: it loads the object, and returns sizes
//
// head is the mark of the latest commit.  A primary keeps the deltas that it has returned apart from its
// committed state until a head confirms them.  Sizes are the three numbers of [stateSizes],
// which a setter follows with the server's notes, and with whether its state needs a commit.

// annotationDelta has the id for the next delta, and the head if there is one.
const annotationDelta = "PCTB"

// stateSizes are the sizes, in bytes, that a member reports for an object with tables.
type stateSizes struct{ plain, tables, limit int }

// resyncReport is what a pc.serve server returns after it has loaded a state.
type resyncReport struct {
	sizes stateSizes
	notes []string
	// needsCommit is set if loading has drawn random defaults for new fields.  Another load would
	// draw others, so they must be committed before a caller reads them.
	needsCommit bool
}

func parseResyncReport(v any) resyncReport {
	report := resyncReport{sizes: parseSizes(v)}
	if items, _ := python.Sequence(v); len(items) > 3 {
		report.notes = parseNotes(items[3])
		report.needsCommit = len(items) > 4 && items[4] == true
	}
	return report
}

func parseSizes(v any) (s stateSizes) {
	if items, _ := python.Sequence(v); len(items) >= 3 {
		plain, _ := items[0].(int64)
		tables, _ := items[1].(int64)
		limit, _ := items[2].(int64)
		s = stateSizes{int(plain), int(tables), int(limit)}
	}
	return s
}

// delta is what a batch has changed in an object with tables.
type delta struct {
	id         uint64
	data       []byte
	isSnapshot bool // data is the whole state, and begins a chain
	sizes      stateSizes
}

func (d *delta) reportedSizes() stateSizes { return d.sizes }

// deltaRequest returns the request for the state after a batch.  c may be nil.
func deltaRequest(id uint64, c *chain) (*pipeline.Request, error) {
	get, err := pipeline.NewRequest(joinedGet)
	if err != nil {
		return nil, err
	}
	message, err := get.Message("")
	if err != nil {
		return nil, err
	}
	asked := binary.BigEndian.AppendUint64(nil, id)
	if c != nil {
		asked = append(asked, c.head.bytes()...)
	}
	if message, err = pipeline.Annotate(message, annotationDelta, asked); err != nil {
		return nil, err
	}
	return pipeline.ParseRequest(message)
}

// deltaIn returns the delta in the reply to a [deltaRequest], or nil if that is a plain state or an exception.
func deltaIn(reply *pipeline.Reply, id uint64) (*delta, error) {
	if payload, _ := reply.Payload(); len(payload) == 0 || !slices.Contains([]byte("()"), payload[0]&^marshalRefFlag) { // marshal's type codes for tuples
		return nil, nil
	}
	v, err := reply.Value()
	if items, _ := python.Sequence(v); err == nil && len(items) >= 3 {
		if data, ok := items[0].([]byte); ok {
			return &delta{id: id, data: data, isSnapshot: items[1] == true, sizes: parseSizes(items[2])}, nil
		}
	}
	return nil, errors.Join(errors.New("conductor: the member has returned neither a state nor a delta"), err)
}

// step calls a state method for one step of the protocol.  An exception is an error.
func (l *memberConn) step(method, step string, args ...any) (any, error) {
	request, err := pipeline.NewRequest(method, slices.Insert(args, 0, any(step))...)
	if err != nil {
		return nil, err
	}
	reply, err := l.call(request)
	if err != nil {
		return nil, err
	}
	v, err := reply.Value()
	if err != nil {
		return nil, fmt.Errorf("%s: %w", method, err)
	}
	return v, nil
}

// stepBytes is like step, but expects a result of type bytes.
func (l *memberConn) stepBytes(method, step string, args ...any) ([]byte, error) {
	v, err := l.step(method, step, args...)
	b, ok := v.([]byte)
	if err == nil && !ok {
		err = fmt.Errorf("%s(%q) has returned %s, want bytes", method, step, python.TypeName(v))
	}
	return b, err
}

// giveTo sets the member to the head of the chain.  It sends only deltas if the member's state is in the chain.
func (c *chain) giveTo(ctx context.Context, l *memberConn, _ string) (resyncReport, error) {
	s, object := l.fence.service, l.fence.object
	b, err := l.stepBytes(joinedSet, "rewind", c.head.bytes())
	if errors.Is(err, python.TypeError) {
		err = fmt.Errorf("the state has a pc.Table: upgrade pyro_cluster on this server (%w)", err)
	}
	if err != nil {
		return resyncReport{}, err
	}
	at, cursor := parseMark(b), c.cursor()
	known, err := s.chainHas(ctx, object, c, at)
	if err != nil {
		return resyncReport{}, err
	}
	if known {
		cursor = chainCursor{next: at.number + 1, last: c.head.number}
	}
	for begins := !known; ; begins = false {
		data, err := s.readChain(ctx, object, &cursor)
		if err != nil {
			return resyncReport{}, err
		}
		end := []byte{}
		if cursor.isDone() {
			end = c.head.bytes()
		}
		report, err := l.step(joinedSet, "apply", append([]byte{}, data...), begins, end)
		if err != nil || cursor.isDone() {
			return parseResyncReport(report), err
		}
	}
}
