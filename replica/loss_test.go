package replica

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/builds"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/jsonstate"
)

// notedShelf is a build of shelf with more fields.
type notedShelf struct {
	shelf
	Note  string
	Limit int `json:",omitempty"`
}

func newNotedShelf(limit int) *notedShelf { return &notedShelf{shelf: *newShelf(), Limit: limit} }

func (s *notedShelf) SetNote(note string) { s.Note = note }

func (s *notedShelf) SetLimit(limit int) (before int, err error) {
	before, s.Limit = s.Limit, limit
	if limit < 0 {
		err = errors.New("negative")
	}
	return before, err
}

func (f *primaries) wantBlocked(s *site) {
	f.t.Helper()
	events := f.log.count(nil)
	if _, err := s.call(f.t.Context(), "list"); !errors.Is(err, python.ConnectionClosedError) {
		f.t.Errorf("got %v, want that the caller fails over", err)
	}
	if got := s.standing().String(); !strings.HasPrefix(got, "blocked v: set PCLUSTER_ACCEPT_LOSS=shop:Note to drop") {
		f.t.Errorf("the standing is %q", got)
	}
	if f.log.count(nil) != events {
		f.t.Error("a blocked replica has written to the log")
	}
}

func TestNewFieldKeepsItsInitialValue(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newPrimaries(t)
		old, b, c := f.start(newShelf()), f.start(newNotedShelf(100)), f.start(newNotedShelf(100))
		f.mustCall(old, "add", "tea")
		f.choose(b)
		if _, err := b.call(t.Context(), "set_limit", -1); err == nil {
			t.Error("a negative limit was accepted")
		}
		if got := f.mustCall(b, "set_limit", 0); got != int64(100) {
			t.Errorf("after a call was undone the limit is %v, want 100", got)
		}
		f.choose(c)
		if got := f.mustCall(c, "set_limit", 0); got != int64(0) {
			t.Errorf("after a takeover the limit is %v, want 0", got)
		}
	})
}

func TestLossBlocksUntilItIsAccepted(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newPrimaries(t)
		newer := f.start(newNotedShelf(0))
		f.mustCall(newer, "add", "tea")
		f.mustCall(newer, "set_note", "fragile")
		f.accepted = []string{"Limit", "No"}
		older := f.start(newShelf())
		if !older.standing().IsBlocked() {
			t.Error("the replica joins as ready")
		}
		f.choose(older)
		f.wantBlocked(older)

		f.accepted = []string{"Note"}
		accepting := f.start(newShelf())
		f.choose(accepting)
		if got := f.mustCall(accepting, "list"); got != "tea" {
			t.Errorf("got the items %q, want tea", got)
		}
	})
}

func TestAcceptedLossIsSavedAtOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newPrimaries(t)
		f.mustCall(f.start(newNotedShelf(0)), "set_note", "fragile")
		f.accepted = []string{"Note"}
		accepting := f.start(newShelf())
		f.choose(accepting)
		accepting.read(t.Context(), "list", func() (any, error) { return nil, nil })
		f.accepted = nil
		if standing := f.start(newShelf()).standing(); standing.IsBlocked() {
			t.Errorf("a restart is %s", standing)
		}
	})
}

func TestStandbyIsBlockedBeforeItsTurn(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newPrimaries(t)
		newer, older := f.start(newNotedShelf(0)), f.start(newShelf())
		f.mustCall(newer, "set_note", "fragile")
		synctest.Sleep(2 * recheckInterval)
		if !older.standing().IsBlocked() {
			t.Error("the standby is still ready")
		}
	})
}

func TestSettingAppearsWholeOrNotAtAll(t *testing.T) {
	t.Parallel()
	loss := &lossError{object: "shop"}
	for i := range 30 {
		loss.losses = append(loss.losses, jsonstate.Loss{Path: fmt.Sprint("Seats.Field", i), Cause: "this build has no such field"})
		got := builds.Standing{Build: "v1", Obstacle: obstacleOf("v1", loss)}
		if hasSetting := strings.Contains(got.Obstacle, "="); !got.Fits() || hasSetting != strings.Contains(got.Obstacle, loss.remedy()) {
			t.Errorf("got %q", got)
		}
	}
}

func TestLossAppearsAtTakeoverAndEnds(t *testing.T) {
	t.Parallel()
	for name, object := range map[string]any{"default JSON": newShelf(), "own methods": &ownShelf{shelf: newShelf()}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				f := newPrimaries(t)
				newer, older, fit := f.start(newNotedShelf(0)), f.start(object), f.start(newNotedShelf(0))
				f.mustCall(newer, "set_note", "fragile")
				f.choose(older)
				f.wantBlocked(older)

				f.choose(fit)
				f.mustCall(fit, "add", "tea")
				synctest.Sleep(3 * recheckInterval)
				f.wantBlocked(older)
				if lines := f.logged.Lines("PCLUSTER_ACCEPT_LOSS"); len(lines) != 1 {
					t.Errorf("logged %q, want the reason once", lines)
				}

				f.mustCall(fit, "set_note", "")
				synctest.Sleep(2 * recheckInterval)
				if older.standing().IsBlocked() {
					t.Errorf("the replica is still %s", older.standing())
				}
				f.choose(older)
				if got := f.mustCall(older, "list"); got != "tea" {
					t.Errorf("got the items %q, want tea", got)
				}
			})
		})
	}
}

// The types of an object with its own methods, which reads what an earlier build has stored.
type (
	storedAccount struct {
		Euros float64
		Note  string
	}
	account struct {
		Cents int
		Limit int
	}
	migratingBank struct {
		Accounts map[string]*account
		Title    string
	}
)

func (b *migratingBank) Snapshot() ([]byte, error) { return json.Marshal(b) }

func (b *migratingBank) Restore(state []byte) error {
	var earlier struct {
		Accounts map[string]storedAccount
		Name     string
	}
	*b = migratingBank{}
	err := errors.Join(json.Unmarshal(state, b), json.Unmarshal(state, &earlier))
	b.Title += earlier.Name
	for who, a := range b.Accounts {
		a.Cents += int(100 * earlier.Accounts[who].Euros)
		a.Limit = 500
	}
	return err
}

func TestOwnRestoreMayMoveValuesButNotDropThem(t *testing.T) {
	t.Parallel()
	for stored, want := range map[string]string{
		`{"Name":"Main","Accounts":{"ann":{"Euros":1.5,"Note":""}},"Audits":0}`:         "",
		`{"Name":"Main","Accounts":{"ann":{"Euros":1.5,"Note":"rich"},"joe":{}}}`:       "=:Accounts.Note to",
		`{"Name":"Main","Accounts":{"ann":{"Euros":1.5}},"Audits":500,"Staff":{"a":0}}`: "=:Audits,:Staff to",
	} {
		writer := scripted{snapshot: func() ([]byte, error) { return []byte(stored), nil }}
		b := new(migratingBank)
		_, err := transfer(t, writer, b, 1, 2)
		if want == "" && (err != nil || b.Title != "Main" || b.Accounts["ann"].Cents != 150) {
			t.Errorf("%s: got %+v, %v, want the converted state", stored, b, err)
		}
		if loss, ok := errors.AsType[*lossError](err); want != "" && (!ok || !strings.Contains(loss.Error(), want)) {
			t.Errorf("%s: got %v, want a loss with %q", stored, err, want)
		}
	}
}
