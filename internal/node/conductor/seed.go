package conductor

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/pipeline"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/sockerr"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/display"
)

// seedTimeout is how long members may take to return their initial states.
const seedTimeout = time.Minute

// permanentError is a failure to start an object that is not retried until its members change.
type permanentError struct{ error }

// inspection is a connection to a member outside of an engine, with the state that it found.
type inspection struct {
	endpoint
	conn  *memberConn // nil if the member could not be reached
	state *pipeline.Reply
	err   error
}

// inspect connects to a member and reads its state.  The caller closes the result.
func (f *fence) inspect(ctx context.Context, m endpoint, term uint64, get string, args ...any) *inspection {
	x := &inspection{endpoint: m}
	x.conn, x.err = f.dial(ctx, m, term)
	if x.err == nil {
		x.state, x.err = x.invoke(get, args...)
	}
	return x
}

// invoke calls a method of the member.  An exception is an error.
func (x *inspection) invoke(method string, args ...any) (*pipeline.Reply, error) {
	request, err := pipeline.NewRequest(method, args...)
	if err != nil {
		return nil, err
	}
	return x.send(request)
}

func (x *inspection) send(request *pipeline.Request) (*pipeline.Reply, error) {
	reply, err := x.conn.call(request)
	if err == nil {
		err = reply.Err()
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", request.Method(), err)
	}
	return reply, nil
}

// give sets the member's state.
func (x *inspection) give(set string, state *pipeline.Reply) error {
	request, err := state.PassTo(set)
	if err == nil {
		_, err = x.send(request)
	}
	return err
}

func (x *inspection) close() {
	if x.conn != nil {
		x.conn.close()
	}
}

// errAllInitial means that no member has a state from an earlier life of the object.
var errAllInitial = errors.New("the members have only their initial objects")

// seed writes the first checkpoint.  It changes no member before that is in the log.
//
// After a restore from a backup without states, the members have the only copies of the state.  So a
// member that has only its initial object, as after a restart, becomes the source only if no member
// has more, and the operator allows it.
func (v *supervisor) seed(ctx context.Context, s *settings, members []endpoint, term uint64) error {
	d := &s.Definition
	followsEnd := d.isOfPackage(v.object) && hasTombstone(v.cluster.LocalView(), v.object) && !s.StateLost
	if followsEnd && len(members) > 0 {
		return v.seedFromNewServer(ctx, d, members, term)
	}
	err := v.seedFromFirst(ctx, d, members, term, true)
	if !errors.Is(err, errAllInitial) {
		return err
	}
	if s.StateLost && !s.AllowEmpty {
		return permanentError{fmt.Errorf(`the backup lacks its state, and no server that has kept running has joined: `+
			`restore a backup that has the state, or start it empty with "pyro-cluster replicate resume %s --allow-empty"`, display.ShellWord(v.object))}
	}
	return v.seedFromFirst(ctx, d, members, term, false)
}

func (v *supervisor) seedFromFirst(ctx context.Context, d *Definition, members []endpoint, term uint64, unlessInitial bool) error {
	if len(members) == 0 {
		return permanentError{errors.New("it has no member yet, whose state it starts with")}
	}
	if d.From != "" && !slices.ContainsFunc(members, func(m endpoint) bool { return isURI(d.From, m.uri) }) {
		return permanentError{errSourceIsNoMember(d.From)}
	}
	ctx, cancel := context.WithTimeout(ctx, seedTimeout)
	defer cancel()
	var inspections []*inspection
	defer func() {
		for _, x := range inspections {
			x.close()
		}
	}()
	var source *inspection
	var absent []error
	skippedInitial := false
	for _, m := range members {
		if d.From != "" && !isURI(d.From, m.uri) {
			continue
		}
		x, inParts := v.inspectFirst(ctx, d, m, term, unlessInitial)
		if x.isInitial() {
			x.close()
			skippedInitial = true
			continue
		}
		inspections = append(inspections, x)
		switch {
		case inParts:
			return v.seedFromParts(ctx, x)
		case sockerr.IsRefused(x.err): // a server that does not run has no state
			absent = append(absent, fmt.Errorf("member %s: %w", m.uri, x.err))
		case x.err != nil:
			return fmt.Errorf("the state of member %s is not known, and may be the one that counts: %w", m.uri, x.err)
		case source == nil:
			source = x
		case !sameState(source.state, x.state):
			return permanentError{errStatesDiffer(source.uri, m.uri)}
		}
		if source != nil && !d.comparesStates() {
			break
		}
	}
	if source == nil && skippedInitial {
		return errAllInitial
	}
	if source == nil {
		return errors.Join(append(absent, errors.New("no member to take the first state from is running"))...)
	}
	if err := checkState(source.state, d.Get, source.conn.call); err != nil {
		return fmt.Errorf("member %s: %w", source.uri, err)
	}
	if err := v.fence.pass(ctx); err != nil {
		return err
	}
	_, last, err := v.saveState(ctx, v.object, &savedState{state: plainState(source.state.Message)})
	if err != nil {
		return err
	}
	if err := probe(d, inspections, source.state); err != nil { // probe has restored the members' state
		if _, failed := v.cluster.Apply(ctx, fsm.Command{Kind: fsm.KindPurge, Name: topicOf(v.object), Number: last + 1}); failed != nil {
			err = errors.Join(err, failed)
		}
		return permanentError{err}
	}
	return nil
}

func errStatesDiffer(a, b python.URI) error {
	return fmt.Errorf("members %s and %s have different states: say whose counts with --from URI", a, b)
}

// forEachMember calls f for all members concurrently, and returns the errors in their order.
func forEachMember(members []endpoint, f func(endpoint) error) []error {
	errs := make([]error, len(members))
	var wg sync.WaitGroup
	for i, m := range members {
		wg.Go(func() {
			if err := f(m); err != nil {
				errs[i] = fmt.Errorf("%s: %w", m.uri, err)
			}
		})
	}
	wg.Wait()
	return errs
}
