//lint:file-ignore U1000 Only reflection reads the fields of these types.

package jsonstate

import (
	"context"
	"encoding/json/jsontext"
	"log/slog"
	"math/big"
	"net/netip"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

type (
	item struct {
		Name  string
		price int
	}
	tree struct {
		Children []*tree
		weight   int
	}
	chain struct{ *chain }
	nest  []nest
	left  struct{ ID int }
	right struct{ ID int }
	named struct {
		Number int `json:"ID"`
	}
	money struct{ cents int }
	ratio struct{ percent int }
	color struct{ rgb int }
)

func (*money) MarshalJSON() ([]byte, error) { return []byte("0"), nil }

func (ratio) MarshalJSONTo(e *jsontext.Encoder) error { return e.WriteToken(jsontext.Int(0)) }

func (color) AppendText(b []byte) ([]byte, error) { return append(b, "black"...), nil }

func TestOmittedFields(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		object any
		want   string
	}{
		"unexported":           {&item{}, "price"},
		"deep":                 {&struct{ A map[int][][2]*item }{}, "A[][][].price"},
		"embedded":             {&struct{ *item }{}, "item.price"},
		"recursive":            {&tree{}, "weight"},
		"embeds itself":        {&chain{}, ""},
		"contains itself":      {&struct{ N nest }{}, ""},
		"set":                  {&struct{ seen map[int]struct{} }{}, "seen"},
		"atomic":               {&struct{ N atomic.Int64 }{}, "N.v"},
		"concurrent map":       {&struct{ m sync.Map }{}, "m"},
		"unexported marshaler": {&struct{ at time.Time }{}, "at"},
		"marshals itself":      {&money{}, ""},
		"method out of reach":  {&struct{ M map[int]money }{}, "M[].cents"},
		"shadowed": {&struct {
			left
			ID int
		}{}, "left.ID"},
		"ambiguous": {&struct {
			left
			right
		}{}, "left.ID right.ID"},
		"embedded by a tag": {&struct {
			Left left `json:",embed"`
			ID   int
		}{}, "Left.ID"},
		"a tag wins": {&struct {
			left
			named
		}{}, "left.ID"},
		"marshalers": {&struct {
			At    time.Time
			Sum   big.Int
			Hosts map[int]netip.Addr
			Paid  []money
			Share ratio
			Color color
		}{}, ""},
		"an embedded marshaler hides its neighbours": {&struct {
			time.Time
			Note string
		}{}, "Note"},
		"left out on purpose": {&struct {
			cache int  `json:"-"`
			Last  item `json:"-"`
		}{}, ""},
		"no data": {&struct {
			sync.Mutex
			Lock   *sync.RWMutex
			locks  map[string]*sync.Mutex
			ctx    context.Context
			logger *slog.Logger
			timer  *time.Timer
			now    func() time.Time
			done   chan int
			noCopy struct{}
			_      int
		}{}, ""},
	} {
		own, foreign := OmittedFields(reflect.TypeOf(tt.object))
		if got := strings.Join(append(own, foreign...), " "); got != tt.want {
			t.Errorf("%s: got %q, want %q", name, got, tt.want)
		}
	}
}
