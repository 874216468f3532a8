package callmeta

import "testing"

// counter returns a newID that numbers the sessions from 1.
func counter() func() int {
	n := 0
	return func() int { n++; return n }
}

func TestFloorFollowsOldestUnfinishedRequest(t *testing.T) {
	t.Parallel()
	var s Sequencer[int]
	newID := counter()
	next := func(wantSequence, wantFloor uint64) func() {
		t.Helper()
		id, sequence, floor, end := s.Next(newID)
		if id != 1 || sequence != wantSequence || floor != wantFloor {
			t.Fatalf("got session %d, number %d, floor %d; want 1, %d, %d", id, sequence, floor, wantSequence, wantFloor)
		}
		return end
	}
	end1 := next(1, 1)
	next(2, 1)()
	next(3, 1)()
	end1()
	next(4, 4)
}

func TestSlowRequestStartsNewSession(t *testing.T) {
	t.Parallel()
	var s Sequencer[int]
	newID := counter()
	_, _, _, endSlow := s.Next(newID)
	for want := uint64(2); want <= SequenceWindow; want++ {
		id, sequence, floor, end := s.Next(newID)
		if end(); id != 1 || sequence != want || floor != 1 {
			t.Fatalf("got session %d, number %d, floor %d; want 1, %d, 1", id, sequence, floor, want)
		}
	}
	if id, sequence, floor, _ := s.Next(newID); id != 2 || sequence != 1 || floor != 1 {
		t.Fatalf("after a whole window: got session %d, number %d, floor %d; want 2, 1, 1", id, sequence, floor)
	}
	endSlow()
	if _, _, floor, _ := s.Next(newID); floor != 1 {
		t.Errorf("a request of the old session moved the floor of the new one to %d", floor)
	}
}

func TestSecondEndSparesLaterRequestInSameSlot(t *testing.T) {
	t.Parallel()
	var s Sequencer[int]
	newID := counter()
	_, _, _, endFirst := s.Next(newID)
	endFirst()
	for range SequenceWindow - 1 {
		_, _, _, end := s.Next(newID)
		end()
	}
	_, later, _, _ := s.Next(newID)
	endFirst()
	if _, _, floor, _ := s.Next(newID); floor != later {
		t.Errorf("got floor %d while request %d is unfinished", floor, later)
	}
}
