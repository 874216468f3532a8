package conductor

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/varint"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

// A state with tables may not fit into a message, or into a node's memory.  So clients read and write it
// in parts, which any node takes from its own copy of the log, or appends to it.

// describeChain is the result of [Service.callState] for a state with tables.
func (s *Service) describeChain(name string, encoded []byte, lastError string, inParts bool) (any, error) {
	if !inParts { // the client would mistake the result for an empty state
		return nil, python.ValueError.New("the state of %s has tables, and can only be read in parts", name)
	}
	c, err := parseChain(encoded)
	if err != nil {
		return nil, python.PyroError.New("the state of %s: %v", name, err)
	}
	t, _ := s.cluster.LocalView().Topic(topicOf(name))
	r := c.cursor()
	return map[string]any{"cursor": r.encode(t.Created), "calls": []any{}, "trouble": lastError}, nil
}

// callReadPart returns the next part of a state with tables and the cursor after it, which is empty at the
// end.  It needs the permission of [Service.callState].
func (s *Service) callReadPart(ctx context.Context, args []any) (any, error) {
	name, view, _, err := s.objectFor(ctx, registerAction, args[0])
	if err != nil {
		return nil, err
	}
	position, _ := args[1].([]byte)
	t, _ := view.Topic(topicOf(name))
	d := newReader(position)
	created, r := d.Uint(), chainCursor{span{d.Uint(), d.Uint(), d.Uint()}, d.Uint(), d.Uint()}
	if d.End() != nil || created != t.Created {
		return nil, python.ValueError.New("this is no cursor in the state of %s", name)
	}
	data, err := s.readChain(ctx, name, &r)
	if errors.Is(err, errChainPurged) {
		return nil, python.KeyError.New("%v", err)
	} else if err != nil {
		return nil, asException(err)
	}
	return map[string]any{"part": append([]byte{}, data...), "cursor": r.encode(created)}, nil
}

// encode returns the cursor for a client.  created is [fsm.Topic].Created.
func (r *chainCursor) encode(created uint64) []byte {
	if r.isDone() {
		return []byte{}
	}
	return varint.AppendUint(nil, created, r.chunks.id, r.chunks.first, r.chunks.last, r.next, r.last)
}

// upload is a snapshot that a client has written to the log.
type upload struct {
	ID, First, Last uint64
	Size            int
}

func (u *upload) encode() []byte {
	return varint.AppendUint(nil, u.ID, u.First, u.Last, uint64(u.Size))
}

func parseUpload(arg any) (*upload, error) {
	b, _ := arg.([]byte)
	d := newReader(b)
	u := &upload{d.Uint(), d.Uint(), d.Uint(), int(d.Uint())}
	if d.End() != nil {
		return nil, python.ValueError.New("want what write_part has returned")
	}
	return u, nil
}

// chainObjectFor is like [Service.objectFor], but also checks that the object can hold a state with
// tables.
func (s *Service) chainObjectFor(ctx context.Context, arg any) (string, error) {
	name, _, d, err := s.objectFor(ctx, registerAction, arg)
	switch {
	case err != nil:
		return "", err
	case !d.hasPackageMethods() || d.mode() != ModePrimary:
		return "", python.ValueError.New("a state with tables is for an object of pc.serve in primary mode, which %s is not", name)
	}
	return name, nil
}

// callWritePart appends a part of a state to the log, where it has no effect until load_parts.
func (s *Service) callWritePart(ctx context.Context, args []any) (any, error) {
	name, err := s.chainObjectFor(ctx, args[0])
	if err != nil {
		return nil, err
	}
	data, ok := args[1].([]byte)
	if !ok {
		return nil, python.TypeError.New("part is %s, want bytes", python.TypeName(args[1]))
	}
	u := &upload{ID: rand.Uint64()}
	if args[2] != nil {
		if u, err = parseUpload(args[2]); err != nil {
			return nil, err
		}
	}
	for part := range slices.Chunk(data, maxRecordBytes) {
		if u.Last, err = s.append(ctx, name, partRecord(recordChunk, u.ID, part)); err != nil {
			return nil, asException(err)
		}
		u.Size += len(part)
		if u.First == 0 {
			u.First = u.Last
		}
	}
	return u.encode(), nil
}

func (s *Service) callLoadParts(ctx context.Context, args []any) (any, error) {
	name, err := s.chainObjectFor(ctx, args[0])
	if err != nil {
		return nil, err
	}
	u, err := parseUpload(args[1])
	if err != nil {
		return nil, err
	}
	if _, err := s.commandWith(ctx, requestLoad, name, operationArgs{Parts: u}); err != nil {
		return nil, asException(err)
	}
	text, _, err := s.awaitSync(ctx, name, nil, nil)
	return text, err
}

// loadParts is [supervisor.load] for a state with tables.
func (v *supervisor) loadParts(ctx context.Context, u *upload) error {
	v.pinned.Store(u.First)
	defer v.pinned.Store(0)
	last, err := v.retire(ctx)
	var c *chain
	if err == nil {
		c = newChain(span{u.ID, u.First, u.Last}, u.Size, last.through)
		err = v.tryChain(ctx, c)
	}
	if errors.Is(err, errChainPurged) {
		err = errors.New("calls have changed it during the load: stop its clients first")
	}
	if err != nil {
		return fmt.Errorf("%s is unchanged: %s", v.object, plainText(err))
	}
	if err := v.replaceState(&savedState{through: last.through, state: c, results: last.results}); err != nil {
		return err
	}
	// If the purge fails, the next snapshot purges these events.
	v.cluster.Apply(ctx, fsm.Command{Kind: fsm.KindPurge, Name: topicOf(v.object), Number: c.first()})
	return nil
}

// tryChain checks that a member accepts a chain.
func (v *supervisor) tryChain(ctx context.Context, c *chain) error {
	term, err := v.newTerm(ctx)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, budget(ctx)) // a member may hang
	defer cancel()
	var errs []error
	for _, m := range v.endpoints {
		err := v.giveChain(ctx, m, term, c)
		if err == nil || errors.Is(err, errChainPurged) {
			return err
		}
		if deadline.HasEnded(ctx) {
			return fmt.Errorf("member %s has not taken the state in time: try a longer --timeout", m.uri)
		}
		errs = append(errs, fmt.Errorf("%s: %w", m.uri, err))
	}
	return fmt.Errorf("no member accepts the state: %w", errors.Join(errs...))
}

// giveChain sets the state of a member outside of an engine.
func (v *supervisor) giveChain(ctx context.Context, m endpoint, term uint64, c *chain) error {
	l, err := v.fence.dial(ctx, m, term)
	if err != nil {
		return err
	}
	defer l.close()
	_, err = c.giveTo(ctx, l, joinedSet)
	return err
}
