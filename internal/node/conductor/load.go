package conductor

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/pipeline"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/varint"
)

// callLoad replaces the state of an object.  The permission to register suffices, since that already
// allows adding a member, which can return any state.
func (s *Service) callLoad(ctx context.Context, args []any) (any, error) {
	name, _, _, err := s.objectFor(ctx, registerAction, args[0])
	if err != nil {
		return nil, err
	}
	file, ok := args[1].([]byte)
	if !ok {
		return nil, python.TypeError.New("file is %s, want bytes", python.TypeName(args[1]))
	}
	state, calls, err := parseStateFile(file)
	if err != nil {
		return nil, python.ValueError.New("this is no file of a state: %v", err)
	}
	if calls > 0 && !python.Truth(args[2]) {
		return nil, python.ValueError.New("the state in the file lacks %d later calls: --discard-calls loads it without them", calls)
	}
	id, offset := rand.Uint64(), 0
	for part := range slices.Chunk(state, maxRecordBytes) {
		q := &leaderRequest{kind: requestUpload, object: name, number: id, request: append(varint.AppendUint(nil, uint64(offset)), part...)}
		if _, err := s.callLeader(ctx, q); err != nil {
			return nil, asException(err)
		}
		offset += len(part)
	}
	if _, err := s.commandWith(ctx, requestLoad, name, operationArgs{Upload: id}); err != nil {
		return nil, asException(err)
	}
	text, _, err := s.awaitSync(ctx, name, nil, nil)
	return text, err
}

// parseStateFile splits a file of two marshal values: the state, and the list of calls that it lacks.
func parseStateFile(file []byte) (state []byte, calls int, err error) {
	s := scanner{data: file}
	s.value()
	if s.err != nil {
		return nil, 0, s.err
	}
	rest, err := python.Marshal{}.ParseValue(file[s.pos:])
	list, ok := rest.([]any)
	if err != nil || !ok {
		return nil, 0, errors.New("no list of calls follows the state")
	}
	return file[:s.pos], len(list), nil
}

// uploadTTL is how long the leader keeps an upload that is not used.
const uploadTTL = 5 * time.Minute

var errUploadLost = python.PyroError.New("the leader has changed during the load, which may or may not have happened: check the state")

// upload serves requestUpload.
func (v *supervisor) upload(q *leaderRequest) error {
	r := newReader(q.request)
	id, offset, part := q.number, r.Uint(), r.Rest()
	v.mu.Lock()
	defer v.mu.Unlock()
	switch have := uint64(len(v.uploads[id])); {
	case r.Err() != nil || offset > have:
		return errUploadLost
	case offset < have: // a retry
		return nil
	case offset == 0:
		time.AfterFunc(uploadTTL, func() { v.takeUpload(id) })
	}
	v.uploads[id] = append(v.uploads[id], part...)
	return nil
}

func (v *supervisor) takeUpload(id uint64) []byte {
	v.mu.Lock()
	defer v.mu.Unlock()
	defer delete(v.uploads, id)
	return v.uploads[id]
}

// load replaces the last checkpoint with an uploaded state, once a member has accepted that state.
// The idempotency keys are kept.
func (v *supervisor) load(ctx context.Context, upload uint64) error {
	payload := v.takeUpload(upload)
	if payload == nil {
		return errUploadLost
	}
	state, err := pipeline.NewReply(payload)
	if err != nil {
		return err
	}
	last, err := v.retire(ctx)
	if err == nil {
		err = v.tryState(ctx, state)
	}
	if err != nil {
		return fmt.Errorf("%s is unchanged: %s", v.object, plainText(err))
	}
	return v.replaceState(&savedState{through: last.through, state: plainState(state.Message), results: last.results})
}

// replaceState appends a checkpoint while no engine runs.
func (v *supervisor) replaceState(next *savedState) error {
	for record := range next.records() {
		if _, err := v.appendAsLeader(record); err != nil {
			return err
		}
	}
	return nil
}

// tryState checks that a member accepts a state and can save it again.  The next engine resyncs it.
func (v *supervisor) tryState(ctx context.Context, state *pipeline.Reply) error {
	if err := checkState(state, v.settings.Get, nil); err != nil {
		return err
	}
	term, err := v.newTerm(ctx)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, budget(ctx)) // a member may hang
	defer cancel()
	errs := forEachMember(v.endpoints, func(m endpoint) error {
		x := v.fence.inspect(ctx, m, term, v.settings.Get)
		defer x.close()
		if x.err == nil {
			x.err = x.give(v.settings.Set, state)
		}
		if x.err == nil {
			_, x.err = x.invoke(v.settings.Get)
		}
		return x.err
	})
	if slices.Contains(errs, nil) {
		return nil
	}
	return fmt.Errorf("no member accepts the state: %w", errors.Join(errs...))
}
