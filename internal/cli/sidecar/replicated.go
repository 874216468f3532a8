package sidecar

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/client/onemember"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// Object is the replicated object whose members are the sidecar's group.
type Object interface {
	// Ensure creates the object with that seed size if it does not exist, and returns why the server
	// is not in sync, or nil.
	Ensure(seedSize int) error
	// SeedSize returns the seed size that the object was created with, or zero if no sidecar created
	// it.
	SeedSize() (size int, exists bool, err error)
	// State returns the object's state.
	State() (any, error)
	// Leave takes the server out, and waits until its running calls are committed.
	Leave(ctx context.Context) error
}

// joinObject joins unless that would destroy data: the nodes overwrite the state of a new member.
func (s *Sidecar) joinObject(ctx context.Context, meta core.Metadata) error {
	// Sidecars that start together take turns, so that each sees the object that the first has
	// created.
	lock, err := s.Names.Lock(ctx, s.Group, naming.LockOptions{Value: s.Server.String()})
	switch {
	case err == nil:
		defer func() {
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), s.Timeout)
			defer cancel()
			lock.Unlock(ctx) // if this fails, the lock's lease expires
		}()
	case !errors.Is(err, python.PermissionError):
		return err
	default:
		// A deny rule takes the lock away, and nodes of 0.10 grant it only by name.  Once the object exists,
		// no sidecar's check depends on another's, so they need not take turns.
		if _, exists, failed := s.Object.SeedSize(); failed != nil || !exists {
			return cmp.Or(failed, fmt.Errorf("the sidecar needs a lock to create the object, so allow lock:%s in the ACL: %w", s.Group, err))
		}
	}
	if slices.Contains(meta.Methods, s.Get) { // Ensure reports a missing method
		if err := s.checkState(ctx); err != nil && !s.Overwrite {
			return err
		}
	}
	// Join without a contract.  The leader uses the primary's contract, so the members' versions may
	// differ.
	if err := s.joinGroup(ctx, nil); err != nil {
		return err
	}
	return s.Object.Ensure(s.size)
}

// checkState returns an error if the server seems to have data of its own.  A stock server does not
// say whether it is fresh, so its state is compared with the one that the object began with.
func (s *Sidecar) checkState(ctx context.Context) error {
	members, err := s.Names.Members(onemember.With(ctx, s.Server.String()), s.Group)
	if err != nil && !errors.Is(err, naming.ErrUnknownName) {
		return err
	}
	seedSize, exists, err := s.Object.SeedSize()
	isMember := slices.ContainsFunc(members, func(m naming.MemberHealth) bool { return m.URI == s.Server.String() })
	if err != nil || isMember || (exists && seedSize == 0) {
		return err
	}
	opts := s.Proxy
	opts.Serializer = python.Marshal{}.Name()
	server := core.NewProxy(s.Server, opts)
	defer server.Close()
	var own any
	if err := server.Call(ctx, s.Get, &own); err != nil {
		return fmt.Errorf("cannot tell whether the server has data (--overwrite joins anyway): %s: %w", s.Get, err)
	}
	s.size = sizeOf(own)
	switch {
	case s.size <= max(seedSize, emptySize), !exists && len(members) == 0:
		return nil
	case !exists:
		return fmt.Errorf("waiting for %s, which has joined first, to create the object", members[0].URI)
	}
	if state, err := s.Object.State(); err != nil || reflect.DeepEqual(state, own) {
		return err
	}
	return errors.New(`the server has more data than the object began with, and joining would overwrite it.  ` +
		`If the server was a member until its sidecar restarted, and the cluster was not restored, that data is an outdated copy.  ` +
		`To discard the server's data, restart the server or add --overwrite.  ` +
		`To discard the object's state instead, stop the other sidecars and run "pyro-cluster replicate end NAME --force"`)
}

// emptySize is the size of a state without data.  Zero stands for an unknown size.
const emptySize = 1

// sizeOf measures the data in a state.  If the class has encoded its state, other than as JSON, the
// length of the encoding counts.
func sizeOf(state any) int {
	if text, ok := state.(string); ok {
		state = []byte(text)
	}
	if encoded, ok := state.([]byte); ok && json.Unmarshal(encoded, &state) != nil {
		return emptySize + len(encoded)
	}
	return emptySize + countValues(state)
}

// countValues counts the scalars that are not zero, empty or None.  Keys do not count.
func countValues(value any) (n int) {
	switch v := value.(type) {
	case map[string]any:
		for _, item := range v {
			n += countValues(item)
		}
	case python.Dict:
		for _, pair := range v {
			n += countValues(pair.Value)
		}
	case []any, python.Tuple, python.Set, python.FrozenSet:
		for _, item := range reflect.ValueOf(v).Seq2() {
			n += countValues(item.Interface())
		}
	default:
		if python.Truth(v) {
			n = 1
		}
	}
	return n
}
