//lint:file-ignore U1000 Only reflection reads the fields of these types.

package replica

import (
	"container/list"
	"encoding/json"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
)

// savesField has a snapshot that is the JSON of one field.
type savesField[T any] struct {
	unrestorable
	saved  T
	byName map[string]*pricedItem
	last   pricedItem
}

func (s *savesField[T]) Snapshot() ([]byte, error) { return json.Marshal(s.saved) }

// copiesField saves all of its field, though the first snapshot is the JSON of that field.
type copiesField struct {
	unrestorable
	items map[string]pricedItem
	seen  sync.Map
}

func (c *copiesField) Snapshot() ([]byte, error) {
	prices := map[string]int{}
	for name, item := range c.items {
		prices[name] = item.price
	}
	return json.Marshal(prices)
}

// savesWhole has a snapshot that is its JSON.
type savesWhole[T any] struct {
	unrestorable
	Value T
}

func (s *savesWhole[T]) Snapshot() ([]byte, error) { return json.Marshal(s) }

func TestOmissionsOfOwnSnapshots(t *testing.T) {
	t.Parallel()
	type counters struct{ Next atomic.Int64 }
	for name, tt := range map[string]struct {
		object Object
		want   string
	}{
		"a map":                {&savesField[map[string]pricedItem]{saved: map[string]pricedItem{}}, "leaves out saved[].price,"},
		"a nil slice":          {&savesField[[]*pricedItem]{}, "leaves out saved[].price,"},
		"a counter in a field": {&savesField[counters]{}, "the content of saved.Next,"},
		"a counter":            {&savesWhole[atomic.Int64]{}, "the content of Value,"},
		"a stored counter":     {&savesWhole[atomic.Int64]{}, "a new JSON name"},
		"lists":                {&savesWhole[map[int]*list.List]{}, "the content of Value[],"},

		"a whole field":          {&savesField[map[string]int]{}, ""},
		"a set":                  {&savesField[map[string]struct{}]{}, ""},
		"an any":                 {&savesField[any]{}, ""},
		"copies in another type": {&copiesField{items: map[string]pricedItem{}}, ""},
		"a message in a field":   {&savesField[[]*message]{}, ""},
		"a counter of a message": {&savesWhole[countingMessage]{}, ""},
	} {
		err := newState(tt.object, nil, slog.New(slog.DiscardHandler)).checkOmittedFields()
		if (err == nil) != (tt.want == "") || err != nil && !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s: got %v, want %q", name, err, tt.want)
		}
	}
}

type countingMessage struct{ Uses atomic.Int64 }

func (*countingMessage) ProtoReflect() {}

// watchedGauge notes when it is read.
type watchedGauge struct{ isRead bool }

func (g *watchedGauge) MarshalJSON() ([]byte, error) { g.isRead = true; return []byte("0"), nil }

type gauges struct {
	Load  watchedGauge
	since int
}

type savesBesideGauges struct {
	savesField[map[string]int]
	gauges *gauges
}

// Other goroutines may be writing to such a field, and reading a map meanwhile would end the process.
func TestFieldOutsideTheSnapshotIsNotRead(t *testing.T) {
	t.Parallel()
	object := &savesBesideGauges{gauges: new(gauges)}
	if err := newState(object, nil, slog.New(slog.DiscardHandler)).checkOmittedFields(); err != nil || object.gauges.Load.isRead {
		t.Errorf("got %v with isRead %t, want no error and no read", err, object.gauges.Load.isRead)
	}
}
