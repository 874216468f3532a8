package conductor

import (
	"context"
	"errors"
	"fmt"
	"iter"

	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// A switch of modes has four steps: the settings get NextMode, the old engine seals the log, a
// recordSwitched commits the switch, and the settings get the new Mode.  The record is needed because
// settings cannot be changed conditionally: a deposed leader could change them after its successor
// has answered more calls in the old mode.
const (
	// recordTakeover makes the conditional append of an earlier leader's recordSwitched fail.
	recordTakeover recordKind = 20
	recordSwitched recordKind = 21 // [settings].Switch
)

// switchMode carries out the switch that the settings request, or rolls it back.
func (v *supervisor) switchMode(ctx context.Context) error {
	s := v.settings
	last, err := v.seal(ctx)
	if err == nil && last.state.hasTables() {
		err = errors.New("it has tables, which only primary mode supports")
	}
	if err != nil {
		if done, failed := v.recoverSwitch(v.ctx, s); done || failed != nil {
			return failed
		}
		s.NextMode, s.Switch = "", 0
		if failed := v.store(s); failed != nil {
			return failed
		}
		return fmt.Errorf("%s stays in %s mode, since its state could not be saved: %s", v.object, s.mode(), plainText(err))
	}
	if _, err := v.appendAsLeader(numbersRecord(recordSwitched, s.Switch)); err != nil {
		return err
	}
	return v.store(s.switched())
}

// appendAsLeader appends a record and returns its number, unless a later leader has written to the log.
func (v *supervisor) appendAsLeader(record []byte) (uint64, error) {
	for {
		t, _ := v.cluster.LocalView().Topic(topicOf(v.object))
		if err := v.fence.pass(v.ctx); err != nil {
			return 0, err
		}
		r, err := v.cluster.Apply(v.ctx, fsm.Command{
			Kind: fsm.KindAppend, Name: topicOf(v.object), Expect: t.Last + 1,
			Events: []fsm.NewEvent{{Data: record}},
		})
		switch {
		case err != nil:
			return 0, err
		case r.Code == fsm.OK:
			return r.Number, nil
		case r.Code != fsm.ConditionFailed: // ConditionFailed means that a node has appended a call meanwhile
			return 0, fmt.Errorf("conductor: append to %s: code %d", v.object, r.Code)
		}
	}
}

// recoverSwitch finishes a switch that has been committed, and reports whether it was.  If not, no
// earlier attempt can commit it any more.
func (v *supervisor) recoverSwitch(ctx context.Context, s settings) (bool, error) {
	if _, err := v.append(ctx, v.object, []byte{byte(recordTakeover)}); err != nil {
		return false, err
	}
	want := string(numbersRecord(recordSwitched, s.Switch))
	for e, err := range v.eventsOf(ctx, v.object, 0) {
		if err != nil {
			return false, err
		}
		if string(e.Data) == want {
			return true, v.store(s.switched())
		}
	}
	return false, nil
}

// eventsOf yields the events of this node's copy of an object's log, starting at from.
func (s *Service) eventsOf(ctx context.Context, object string, from uint64) iter.Seq2[fsm.Event, error] {
	return func(yield func(fsm.Event, error) bool) {
		t, _ := s.cluster.LocalView().Topic(topicOf(object))
		for from = max(from, t.First, 1); from <= t.Last; {
			events, err := s.cluster.ReadEvents(ctx, t.Name, from, readBytes)
			if err != nil {
				yield(fsm.Event{}, err)
			}
			if err != nil || len(events) == 0 {
				return
			}
			for _, e := range events {
				from = e.Number + 1
				if !yield(e, nil) {
					return
				}
			}
		}
	}
}
