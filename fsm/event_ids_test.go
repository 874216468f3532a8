package fsm

import (
	"bytes"
	"fmt"
	"strconv"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/internal/testutil/tier"
)

// idState is a state whose topics get events with the ids "0", "1" and so on.
type idState struct {
	*State
	t *testing.T
}

func newIDState(t *testing.T, format uint8) idState {
	s := idState{New(), t}
	apply(t, s.State, Command{Kind: KindSetFormat, Format: format})
	return s
}

// publish appends the events with the ids from first to before end, and returns how many were new.
func (s idState) publish(topic string, first, end int) (stored int) {
	apply(s.t, s.State, Command{Kind: KindAddTopic, Name: topic})
	for first < end {
		c := Command{Kind: KindAppend, Name: topic}
		for ; first < end && len(c.Events) < 1000; first++ {
			c.Events = append(c.Events, NewEvent{ID: strconv.Itoa(first)})
		}
		stored += apply(s.t, s.State, c)[0].Count
	}
	return stored
}

func (s idState) wantKnown(topic string, first, end int) {
	s.t.Helper()
	if stored := s.publish(topic, first, end); stored != 0 {
		s.t.Errorf("%s has forgotten %d of its ids from %d to %d", topic, stored, first, end)
	}
}

const allIDs = maxLatestIDs + maxOlderIDs

func TestBusyTopicLeavesTheIDsOfOthers(t *testing.T) {
	t.Parallel()
	s := newIDState(t, Format)
	s.publish("orders", 0, 1)
	s.publish("import", 0, 60_000)
	s.publish("busy", 0, allIDs)
	s.wantKnown("orders", 0, 1)
	s.wantKnown("import", 0, 60_000)
	if n := s.View().eventIDs.byID.len(); n > allIDs || s.publish("busy", 0, 1) != 1 {
		t.Errorf("got %d ids, want at most %d, without the oldest of the busy topic", n, allIDs)
	}
}

func TestQuietTopicsLeaveTheLatestIDs(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	s := newIDState(t, Format)
	for i := range 2000 {
		s.publish(fmt.Sprint("tenant", i), 0, 200)
	}
	s.publish("busy", 0, allIDs)
	s.wantKnown("busy", maxOlderIDs, allIDs)
	s.wantKnown("tenant0", 140, 200)
}

func TestRemovedTopicsLeaveTheirRoom(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	s := newIDState(t, Format)
	s.publish("import", 0, 60_000)
	for i := range 10 {
		name := fmt.Sprint("trial", i)
		s.publish(name, 0, 50_000)
		apply(t, s.State, Command{Kind: KindRemoveTopics, Names: []string{name}})
	}
	s.wantKnown("import", 0, 60_000)
}

// A log of release 0.10 has the second event too, so replaying it must store that.
func TestOldFormatKeepsOnlyTheLatestIDs(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	s := newIDState(t, olderIDsFormat-1)
	s.publish("orders", 0, 2)
	s.publish("busy", 0, maxLatestIDs-1)
	s.wantKnown("orders", 1, 2)
	if s.publish("orders", 0, 1) != 1 {
		t.Error("the oldest id is still known")
	}
}

func TestOlderIDsSurviveSnapshots(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	s := newIDState(t, Format)
	apply(t, s.State, Command{Kind: KindPutTopic, Name: "object", Settings: objectLog})
	s.publish("object", 0, 10)
	s.publish("orders", 0, 100_000)
	s.publish("busy", 0, allIDs)
	before := s.View()
	snapshot := persist(t, before)
	restored := idState{restore(t, snapshot), t}
	for _, each := range []idState{s, restored} {
		each.publish("orders", 100_000, 150_000)
	}
	if !bytes.Equal(persist(t, s.View()), persist(t, restored.View())) {
		t.Error("a node that has started from the snapshot has another state")
	}
	if !bytes.Equal(persist(t, before), snapshot) {
		t.Error("later commands have changed a view")
	}
	idState{restore(t, persist(t, before.WithoutUserEvents())), t}.wantKnown("object", 0, 10)
}
