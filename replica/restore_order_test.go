package replica

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
)

// rotating is a set that marshals itself in another order each time.
type rotating []int

func (r rotating) MarshalJSON() ([]byte, error) {
	return json.Marshal(slices.Concat([]int(r[1:]), []int(r[:1])))
}

func (r *rotating) UnmarshalJSON(text []byte) error { return json.Unmarshal(text, (*[]int)(r)) }

// stamped marshals a value that it does not read.
type stamped struct{ Reads int }

func (s stamped) MarshalJSON() ([]byte, error) { return json.Marshal(map[string]int{"Reads": s.Reads}) }
func (s *stamped) UnmarshalJSON([]byte) error  { return nil }

type seating struct {
	Taken rotating
	Stats stamped
}

func (s *seating) Fail() error { s.Taken = append(s.Taken, 9); return errors.New("full") }
func (s *seating) Count() int  { return len(s.Taken) }

func TestOwnMarshalersCauseNoFalseLoss(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newPrimaries(t)
		s := f.start(&seating{rotating{0, 1, 2}, stamped{1}})
		if _, err := s.call(t.Context(), "fail"); err == nil {
			t.Error("the call has not failed")
		}
		if got := f.mustCall(s, "count"); got != int64(3) {
			t.Errorf("got %v seats after the undo, want 3", got)
		}
	})
	for reader, stats := range map[buildID]stamped{1: {1}, 2: {}} {
		from, _ := asObject(&seating{rotating{0, 1, 2}, stats})
		to, _ := asObject(&seating{Taken: rotating{5}})
		if _, err := transfer(t, from, to, 1, reader); err != nil {
			t.Errorf("build %d: %v", reader, err)
		}
	}
}

func stores(snapshot string) Object {
	return scripted{snapshot: func() ([]byte, error) { return []byte(snapshot), nil }}
}

func TestOrderOfAListIsNoLoss(t *testing.T) {
	t.Parallel()
	var orders []struct {
		ID   int
		Paid bool
		Tags []string
	}
	turns := 0
	shuffling := scripted{func() ([]byte, error) {
		turns++
		n := turns % max(1, len(orders))
		return json.Marshal(slices.Concat(orders[n:], orders[:n]))
	}, inJSON(&orders).Restore}
	const stored = `[{"ID":0,"Paid":true,"Tags":["a","b"]},{"ID":1,"Paid":false,"Note":"?"},{"ID":2,"Tags":["c"]}]`
	for first := range 3 {
		turns = first
		if _, err := transfer(t, stores(strings.Replace(stored, "?", "", 1)), shuffling, 1, 2); err != nil {
			t.Error(err)
		}
		_, err := transfer(t, stores(stored), shuffling, 1, 2)
		if loss, ok := errors.AsType[*lossError](err); !ok || len(loss.losses) != 1 {
			t.Errorf("got %v, want the loss of the note", err)
		}
	}
}

func TestRestoreWithRandomResults(t *testing.T) {
	t.Parallel()
	type user struct{ Name, Token string }
	var users struct {
		Users []user
		Nonce string
	}
	migrating := scripted{inJSON(&users).Snapshot, func(state []byte) error {
		var earlier struct{ Names []string }
		err := errors.Join(inJSON(&users).Restore(state), json.Unmarshal(state, &earlier))
		for _, name := range earlier.Names {
			users.Users = append(users.Users, user{name, rand.Text()})
		}
		users.Nonce = rand.Text()
		return err
	}}
	if log, err := transfer(t, stores(`{"Names":["ann","joe"]}`), migrating, 1, 2); err != nil || len(users.Users) != 2 || !strings.Contains(log, "WARN") {
		t.Errorf("got %v, %v and the log %q, want two users and a warning", users, err, log)
	}
	if _, err := transfer(t, stores(`{"Nonce":"a","Note":"b"}`), migrating, 1, 2); err == nil {
		t.Error("a value that has gone nowhere was dropped")
	}
}
