package replica

import (
	"encoding/json"
	"log/slog"
	"net/url"
	"strings"
	"testing"
)

// unrestorable makes a test fail if the check calls Restore, which would change the object.
type unrestorable struct{}

func (unrestorable) Restore([]byte) error { panic("the check has called Restore") }

type orderBook struct {
	unrestorable
	Orders any
	nextID int
	encode func(any) ([]byte, error)
}

func (b *orderBook) Snapshot() ([]byte, error) { return b.encode(b) }

type savesNothing struct {
	unrestorable
	orders map[int]string
}

func (s *savesNothing) Snapshot() ([]byte, error) { return json.Marshal(Object(s)) }

type savesItsMap savesNothing

func (s *savesItsMap) Snapshot() ([]byte, error) { return json.Marshal(s.orders) }

type pricedItem struct{ price int }

// copiesItems saves all its state, though its first snapshot is its plain JSON.
type copiesItems struct {
	unrestorable
	Items map[string]*pricedItem
}

func (c *copiesItems) Snapshot() ([]byte, error) {
	var saved struct{ Items []int }
	for _, item := range c.Items {
		saved.Items = append(saved.Items, item.price)
	}
	return json.Marshal(saved)
}

type dropsPrices copiesItems

func (d *dropsPrices) Snapshot() ([]byte, error) { return json.Marshal(Object(d)) }

type panicsAsJSON struct{}

func (panicsAsJSON) MarshalJSON() ([]byte, error) { panic("not for JSON") }

func TestOmittedFieldsAreRefused(t *testing.T) {
	t.Parallel()
	indented := func(v any) ([]byte, error) { return json.MarshalIndent(v, "", " ") }
	own := func(v any) ([]byte, error) { return json.Marshal(v.(*orderBook).nextID) }
	for name, tt := range map[string]struct {
		object Object
		want   string
	}{
		"plain JSON":            {&orderBook{encode: json.Marshal}, "nextID"},
		"indented JSON":         {&orderBook{encode: indented}, "nextID"},
		"no exported field":     {&savesNothing{orders: map[int]string{}}, "orders"},
		"an empty map is saved": {&savesItsMap{orders: map[int]string{}}, ""},
		"copies in other types": {&copiesItems{}, ""},
		"inside a map":          {&dropsPrices{}, "Items[].price"},
		"its own encoding":      {&orderBook{encode: own}, ""},
		"json.Marshal fails":    {&orderBook{encode: own, Orders: make(chan int)}, ""},
		"json.Marshal panics":   {&orderBook{encode: own, Orders: panicsAsJSON{}}, ""},
		"Snapshot panics":       {&orderBook{}, ""},
	} {
		err := newState(tt.object, nil, nil).checkOmittedFields()
		isRefused := err != nil && strings.Contains(err.Error(), "leaves out "+tt.want+",")
		if isRightlyAccepted := err == nil && tt.want == ""; !isRefused && !isRightlyAccepted {
			t.Errorf("%s: got %v, want the fields %q", name, err, tt.want)
		}
	}
}

// message is like what protoc generates.
type message struct{ sizeCache int32 }

func (m *message) ProtoReflect() int32 { return m.sizeCache }

type webhooks struct {
	unrestorable
	Targets []*url.URL
	Last    *message
}

func (w *webhooks) Snapshot() ([]byte, error) { return json.Marshal(w) }

func TestFieldsThatCannotBeExportedOnlyWarn(t *testing.T) {
	t.Parallel()
	var logged strings.Builder
	err := newState(&webhooks{}, nil, slog.New(slog.NewTextHandler(&logged, nil))).checkOmittedFields()
	if log := logged.String(); err != nil || !strings.Contains(log, "Targets[].User.username") || !strings.Contains(log, "Last.sizeCache") {
		t.Errorf("got %v and the log %q, want only a warning", err, log)
	}
}
