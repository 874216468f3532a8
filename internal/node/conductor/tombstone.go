package conductor

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/display"
)

// The first server of pc.serve that joins creates its object, and supplies the first state.  After an
// end, the servers that still run have copies of any age, which must not come back as the new object.
// So an end leaves a tombstone, and the nodes then keep those servers out until a newly started one
// has supplied the first state.  They rejoin afterwards, and get that state.
//
// A cluster that has lost its data has no tombstone, and takes the state of a server, which is then the
// only copy.

// tombstoneOf returns the name of the document that records the last end of an object.  Its text is
// [fsm.Topic].Created of the log that was ended.
func tombstoneOf(object string) string { return "replicated-ended/" + object }

// hasTombstone reports whether an object of this name was ever ended.
func hasTombstone(view *fsm.View, object string) bool {
	_, ok := view.Document(tombstoneOf(object))
	return ok
}

// isEnding reports whether the tombstone of an object is written, and its log is not yet removed.
func isEnding(view *fsm.View, object string) bool {
	tombstone, wasEnded := view.Document(tombstoneOf(object))
	t, exists := view.Topic(topicOf(object))
	return wasEnded && exists && tombstone.Text == strconv.FormatUint(t.Created, 10)
}

// awaitsNewServer reports whether an object was ended, and has not got a first state since.
func awaitsNewServer(view *fsm.View, object string) bool {
	if !hasTombstone(view, object) {
		return false
	}
	t, exists := view.Topic(topicOf(object))
	if !exists {
		return true
	}
	s, err := settingsIn(&t)
	return err == nil && s.isOfPackage(object) && t.First > t.Last && !s.wasRestoredWithoutState(&t)
}

func endedText(object string) string {
	return object + " was ended, and a server that has served it does not create it again from its memory: restart this server, or start another"
}

// putTombstone writes the tombstone of an object, or removes it if text is empty.
func (s *Service) putTombstone(ctx context.Context, object, text string) error {
	r, err := s.cluster.Apply(ctx, fsm.Command{Kind: fsm.KindPutDocument, Name: tombstoneOf(object), Settings: text})
	if err == nil && r.Code != fsm.OK {
		err = fmt.Errorf("the cluster refuses to record the end of %s (code %d)", object, r.Code)
	}
	return err
}

// joinWait bounds each step that may delay a join.  Together they stay below the 10 s that a server waits.
const joinWait = 4 * time.Second

// viewAfterEnd does a linearizable read, and waits for an end of the object that is in progress.
func (s *Service) viewAfterEnd(ctx context.Context, object string) (*fsm.View, error) {
	view, err := s.cluster.View(ctx)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, joinWait)
	defer cancel()
	for isEnding(view, object) {
		view, err = s.cluster.Next(ctx, view.Revision())
		if err != nil {
			return nil, python.PyroError.New(`the end of %s has not finished: repeat "pyro-cluster replicate end %s", or undo it with "pyro-cluster replicate resume %[2]s"`,
				object, display.ShellWord(object))
		}
	}
	return view, nil
}

// isLeftOver reports whether a server that wants to join is known to have served an earlier object.  If
// this node cannot ask it, the server joins, and the leader asks before it takes the first state.
func (s *Service) isLeftOver(ctx context.Context, object string, m endpoint) bool {
	ctx, cancel := context.WithTimeout(ctx, joinWait)
	defer cancel()
	// These requests change nothing, so they need no leader lease, and use the lowest term.
	unfenced := newFence(s, object, func(context.Context) (time.Time, error) { return time.Now().Add(time.Hour), nil })
	served, err := unfenced.hasServed(ctx, m, 0)
	return err == nil && served
}

// hasServed asks a pc.serve server whether it has ever been given the state of an object.
func (f *fence) hasServed(ctx context.Context, m endpoint, term uint64) (bool, error) {
	x := f.inspect(ctx, m, term, joinedGet, "dump", true)
	defer x.close()
	if !x.isInitial() {
		return true, x.err
	}
	_, err := x.invoke(joinedGet, "dump", false)
	if errors.Is(err, python.ValueError) { // it was offered a state that it could not load
		return true, nil
	}
	return false, err
}

// seedFromNewServer is [supervisor.seed] after an end.
func (v *supervisor) seedFromNewServer(ctx context.Context, d *Definition, members []endpoint, term uint64) error {
	var failures []error
	for _, m := range members {
		asking, cancel := context.WithTimeout(ctx, seedTimeout)
		served, err := v.fence.hasServed(asking, m, term)
		cancel()
		if err != nil {
			failures = append(failures, fmt.Errorf("member %s: %w", m.uri, err))
		} else if !served {
			return v.seedFromFirst(ctx, d, []endpoint{m}, term, false)
		}
	}
	if len(failures) > 0 {
		return errors.Join(failures...)
	}
	return permanentError{errors.New(endedText(v.object))}
}
