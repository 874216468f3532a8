package replica

import (
	"bytes"
	"context"
	"encoding/json"
	"strings"
	"testing"
	"time"
)

type (
	onlySnapshot struct{ shelf }
	wrongRestore struct{ onlySnapshot }
	countsOrders struct {
		shelf
		nextID int
	}
	savesOrders struct{ countsOrders }
)

func (*onlySnapshot) Snapshot() ([]byte, error)  { return nil, nil }
func (*wrongRestore) Restore([]byte)             {}
func (s *countsOrders) Order() int               { s.nextID++; return s.nextID }
func (s *savesOrders) Snapshot() ([]byte, error) { return json.Marshal(s) }
func (s *savesOrders) Restore([]byte) error      { return nil }

func TestServeRefusesBeforeItConnects(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for _, tt := range []struct {
		object any
		opts   Options
		want   string
	}{
		{newShelf(), Options{Atomic: true}, "Atomic needs Primary"},
		{nil, Options{}, "the object is nil"},
		{(*shelf)(nil), Options{}, "the object is nil"},
		{shelf{}, Options{}, "cannot be restored in place"},
		{mergingShelf{}, Options{}, "needs a *replica.mergingShelf"},
		{&onlySnapshot{}, Options{}, "has only the method Snapshot"},
		{&wrongRestore{}, Options{}, "Restore of *replica.wrongRestore is a func([]uint8)"},
		{&countsOrders{}, Options{}, "leaves out nextID, so a restart would lose their values: export each"},
		{&savesOrders{}, Options{}, `countsOrders.nextID, so`},
	} {
		tt.opts.Nodes = []string{"127.0.0.1:1"}
		if err := Serve(ctx, "shop", tt.object, tt.opts); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%T: got %v, want %q", tt.object, err, tt.want)
		}
	}
}

// A replica that has restored a snapshot has a copy where the others point to a global value.
func TestReplicasCompareValuesAndNotPointers(t *testing.T) {
	t.Parallel()
	compared := func(pointers ...*int) []byte {
		object, err := asObject(&pointers)
		if err != nil {
			t.Fatal(err)
		}
		values, _, err := newState(object, nil, nil).snapshot()
		if err != nil {
			t.Fatal(err)
		}
		return values
	}
	global := new(7)
	if shared, copied := compared(global, global), compared(new(7), global); !bytes.Equal(shared, copied) {
		t.Errorf("got %q and %q, want equal bytes", shared, copied)
	}
}

func TestOwnRestoreReadsTheDefaultJSON(t *testing.T) {
	t.Parallel()
	type job struct {
		Args map[string]any
		Due  time.Time
	}
	saved := job{map[string]any{"copies": 3}, time.Unix(1e9, 0).In(time.FixedZone("CET", 3600))}
	earlier, err := asObject(&saved)
	if err != nil {
		t.Fatal(err)
	}
	var got job
	if _, err := transfer(t, earlier, inJSON(&got), 1, 2); err != nil || got.Args["copies"] != 3.0 || !got.Due.Equal(saved.Due) {
		t.Errorf("got %v, %v, want %v", got, err, saved)
	}
}
