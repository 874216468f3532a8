//lint:file-ignore U1000 Only reflection reads the fields of these types.

package jsonstate

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"math/big"
	randv1 "math/rand"
	"math/rand/v2"
	"net/netip"
	"net/url"
	"reflect"
	"strings"
	"sync"
	"testing"
	"testing/quick"
	"time"
	_ "time/tzdata"

	"github.com/pyro-cluster/pyro-cluster/core/python"
)

func mustNew(t *testing.T, object any) *State {
	t.Helper()
	s, err := New(object)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func snapshotOf(t *testing.T, object any) []byte {
	t.Helper()
	return mustNew(t, object).initial
}

// restore restores a snapshot, and returns the paths of the losses.
func restore(t *testing.T, s *State, snapshot []byte) string {
	t.Helper()
	install, losses, err := s.Load(snapshot)
	if err != nil {
		t.Fatalf("%s: %v", snapshot, err)
	}
	install()
	var paths []string
	for _, loss := range losses {
		paths = append(paths, loss.Path)
	}
	return strings.Join(paths, " ")
}

// copyOf saves a value, and restores it in initial.
func copyOf[T any](t *testing.T, saved, initial *T) *T {
	t.Helper()
	snapshot, s := snapshotOf(t, saved), mustNew(t, initial)
	if lost := restore(t, s, snapshot); lost != "" || !json.Valid(snapshot) {
		t.Fatalf("%s loses %q, or is not JSON", snapshot, lost)
	}
	if again, err := s.Snapshot(); !bytes.Equal(again, snapshot) {
		t.Fatalf("got %q, %v, want %q", again, err, snapshot)
	}
	return initial
}

type (
	Base  struct{ ID int }
	Extra struct{ Tag string }
	point struct{ X, Y int8 }
	// generated has what package quick can generate.
	generated struct {
		Base
		*Extra
		Name, NAME string
		Count      int64   `json:"count,omitempty"`
		Big        uint64  `json:",string"`
		Quoted     *string `json:",string"`
		Ratio      float64 `json:",omitzero"`
		Small      float32
		Data       []byte
		Hash       [3]byte
		Wait       time.Duration
		Rows       []struct{ Flags map[int16]*bool }
		Words      map[string][]string
	}
	// suit has no text for most values.
	suit int
)

func (s suit) MarshalText() ([]byte, error) { return fmt.Append(nil, "suit", int(s)), nil }

func (s *suit) UnmarshalText(text []byte) error {
	if *s = 1; string(text) != "suit1" && string(text) != "suit2" {
		return errors.New("no such suit")
	}
	return nil
}

func TestGeneratedStates(t *testing.T) {
	t.Parallel()
	config := &quick.Config{MaxCount: 20, Rand: randv1.New(randv1.NewSource(1))}
	check := func(saved, initial, other generated) bool {
		plain, _ := json.Marshal(saved)
		var want generated
		json.Unmarshal(plain, &want)
		lost := restore(t, mustNew(t, &other), plain)
		return reflect.DeepEqual(*copyOf(t, &saved, &initial), saved) && lost == "" && reflect.DeepEqual(other, want)
	}
	if err := quick.Check(check, config); err != nil {
		t.Errorf("%.2000s", err)
	}
}

func TestGeneratedStrings(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2))
	pieces := []string{"a", "é", "\xc3", "\xff", "\xed\xb2\x80", "\ufffd", "😀", "\x00", "\n", `\`, `"`, "/", `\udc80`, "u", " ", "go:"}
	for range 500 {
		var text string
		for range random.IntN(6) {
			text += pieces[random.IntN(len(pieces))]
		}
		saved := map[string]any{text: text, "nested": map[string]any{"go:int" + text: int64(1)}}
		if got := copyOf(t, &saved, new(map[string]any)); !reflect.DeepEqual(*got, saved) {
			t.Fatalf("got %q, want %q", *got, saved)
		}
	}
	var got string
	if restore(t, mustNew(t, &got), []byte(`"\ud83d\ude00\u00e9\ud800\/"`)); got != "😀é\ufffd/" {
		t.Errorf("got %q", got)
	}
}

func TestDamagedSnapshotsDoNotPanic(t *testing.T) {
	t.Parallel()
	type object struct {
		generated
		Any  any
		At   time.Time
		Suit suit
		Keys map[point]*int
	}
	shared := new(1)
	saved := object{Any: []any{1, map[string]any{"a": 1.5}}, Keys: map[point]*int{{1, 2}: shared, {}: shared},
		Quoted: new("a\n")}
	snapshot, s := snapshotOf(t, &saved), mustNew(t, new(object))
	random, refused := rand.New(rand.NewPCG(1, 2)), 0
	for range 5000 {
		damaged := bytes.Clone(snapshot[:len(snapshot)-random.IntN(2)*random.IntN(len(snapshot))])
		damaged[random.IntN(len(damaged))] = snapshot[random.IntN(len(snapshot))]
		install, _, err := s.Load(damaged)
		if (err == nil) != json.Valid(damaged) {
			t.Fatalf("%q: got %v", damaged, err)
		}
		if err == nil {
			install()
		} else {
			refused++
		}
	}
	if refused == 0 {
		t.Error("no snapshot was refused")
	}
}

func TestValuesThatJSONWouldAlter(t *testing.T) {
	t.Parallel()
	type object struct {
		Zero       int `json:",omitempty"`
		Nil, Empty []int
		NoBytes    []byte
		Set        map[string]struct{} `json:",omitempty"`
		Infinite   float32
		Complex    complex128
		Points     map[point]bool
		Days       map[time.Time]float64
		Hosts      map[netip.Addr]*big.Int
		Suits      []suit
		Level      slog.Level
		Number     json.Number
		Raw        json.RawMessage
		Anything   []any
	}
	day := time.Date(2027, 1, 8, 0, 0, 0, 1, time.UTC)
	huge := new(big.Int).Lsh(big.NewInt(1), 100)
	saved := object{
		Empty: []int{}, NoBytes: []byte{}, Set: map[string]struct{}{}, Infinite: float32(math.Inf(-1)), Complex: 1 + 2i,
		Points: map[point]bool{{1, -2}: true}, Days: map[time.Time]float64{day: 1e21}, Hosts: map[netip.Addr]*big.Int{netip.IPv6Loopback(): huge},
		Suits: []suit{0, 1}, Level: slog.LevelWarn,
		Anything: []any{
			nil, true, "", 1, int64(math.MaxInt64), uint64(math.MaxUint64), 2.0, 1e21, math.Inf(1), []byte("a"), day, time.Second, huge,
			[]any(nil), []string{"a"}, map[int][]int{1: {2}}, python.Tuple{int64(1)}, python.Dict{{Key: 1.5, Value: python.Set{}}},
			python.Date{Year: 1, Month: 2, Day: 3}, python.ClassDict{Class: "a.B"}, python.URI{Protocol: "PYRONAME", Object: "a"},
		},
	}
	initial := object{Zero: 5, Nil: []int{1}, Set: map[string]struct{}{"deleted": {}}, Number: "1", Raw: []byte("1")}
	if got := copyOf(t, &saved, &initial); !reflect.DeepEqual(*got, saved) {
		t.Errorf("got %+v, want %+v", *got, saved)
	}
	if got := *copyOf(t, &[2]float64{math.NaN(), math.Copysign(0, -1)}, new([2]float64)); !math.IsNaN(got[0]) || !math.Signbit(got[1]) {
		t.Errorf("got %v, want NaN and -0", got)
	}
}

func TestTimesKeepTheirZones(t *testing.T) {
	t.Parallel()
	berlin, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		t.Fatal(err)
	}
	winter := time.Date(2027, 1, 8, 12, 0, 0, 0, berlin)
	for _, saved := range []time.Time{{}, winter, time.Time{}.In(berlin), winter.In(time.FixedZone("CET", 60)), winter.In(time.FixedZone("", -90))} {
		if got := copyOf(t, &[1]time.Time{saved}, new([1]time.Time)); got[0].AddDate(0, 6, 0).String() != saved.AddDate(0, 6, 0).String() {
			t.Errorf("got %v, want %v", got, saved)
		}
	}
}

func TestSharedTargetsStayShared(t *testing.T) {
	t.Parallel()
	type object struct {
		Queue []*Base
		ByID  map[int]*Base
		Alias map[int]*Base
		Other *Base
	}
	order := &Base{1}
	saved := object{Queue: []*Base{order}, ByID: map[int]*Base{1: order}, Other: &Base{1}}
	saved.Alias = saved.ByID
	got := copyOf(t, &saved, new(object))
	got.Alias[2] = nil
	if got.Queue[0] != got.ByID[1] || got.Other == got.Queue[0] || len(got.ByID) != 2 {
		t.Errorf("got %+v, want the sharing of %+v", got, saved)
	}

	var later struct{ ByID, Alias map[int]*Base } // It lacks the first occurrence.
	if restore(t, mustNew(t, &later), snapshotOf(t, &saved)); later.ByID[1] != later.Alias[1] || later.ByID[1].ID != 1 {
		t.Errorf("got %+v", later)
	}
}

func TestRestoreLeavesUnsavedFieldsAlone(t *testing.T) {
	t.Parallel()
	type part struct {
		N      int
		handle string `json:"-"`
	}
	type object struct {
		sync.Mutex
		part
		OnChange func()
		Inline   [1]part
		Pointer  *part
		Entries  map[string]part
	}
	global := &part{1, "pointer"}
	live := object{OnChange: func() {}, part: part{1, "root"}, Inline: [1]part{{1, "inline"}}, Pointer: global, Entries: map[string]part{"a": {1, "entry"}}}
	live.Lock()
	copyOf(t, &object{N: 2, Pointer: &part{N: 3}, Entries: map[string]part{"a": {N: 4}}}, &live)
	got := fmt.Sprint(live.part, live.Inline, *live.Pointer, live.Entries, *global, live.TryLock(), live.OnChange != nil)
	if want := "{2 root} [{0 inline}] {3 pointer} map[a:{4 entry}] {1 pointer} false true"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestNewFieldsGetTheirInitialValues(t *testing.T) {
	t.Parallel()
	type settings struct{ Old, New int }
	type object struct {
		Settings *settings
		Entries  map[string]settings
		Added    map[string]int
		Omitted  int `json:",omitempty"`
	}
	const stored = `{"Settings":{"Old":1},"Entries":{"a":{"Old":2}}}`
	live := object{&settings{8, 9}, map[string]settings{"a": {8, 9}, "deleted": {}}, map[string]int{"a": 9}, 9}
	s := mustNew(t, &live)
	for snapshot, omitted := range map[string]int{marker + stored: 9, stored: 0} {
		live.Settings.New, live.Added["b"], live.Omitted = 7, 7, 7
		restore(t, s, []byte(snapshot))
		if want := (object{&settings{1, 9}, map[string]settings{"a": {Old: 2}}, map[string]int{"a": 9}, omitted}); !reflect.DeepEqual(live, want) {
			t.Errorf("%q: got %+v, want %+v", snapshot, live, want)
		}
	}
}

// trimmed marshals itself, and has lost a field.
type trimmed struct{ Kept int }

func (v trimmed) MarshalJSON() ([]byte, error) { return fmt.Appendf(nil, `{"Kept":%d}`, v.Kept), nil }

func (v *trimmed) UnmarshalJSON(text []byte) error {
	type fields trimmed
	return json.Unmarshal(text, (*fields)(v))
}

func TestLosses(t *testing.T) {
	t.Parallel()
	type object struct {
		Count   int8
		Share   float32
		Total   float64
		Pair    [2]int
		ByID    map[int]Base
		Rows    [][]*Base
		Inner   Base
		Own     trimmed
		Counter any
	}
	for stored, want := range map[string]string{
		`{"Gone":0,"A":"","B":null,"C":[],"D":{},"E":{"F":false,"At":"0001-01-01T00:00:00Z"},"Count":""}`: "",
		`{"Gone":1,"count":1,"Set":{ "ann":{}},"List":[0],"a b.c,$é":true}`:                               "Gone List Set a%20b%2Ec%2C%24é count",
		`{"ByID":{ "1":{"Note":"a"},"2":{"Note":"b"}},"Rows":[[{"Note":"c"}]],"Inner":{"Note":"d"}}`:      "ByID.Note Inner.Note Rows.Note",
		`{"Count":128,"Share":0.123456789012,"Total":9007199254740993,"Pair":[1,2,3],"Inner":[1]}`:        "Count Inner Pair Share Total",
		`{"Count":127,"Share":0.1,"Total":9007199254740992,"Pair":[1,2,0],"Own":{"Kept":1,"Gone":0}}`:     "",
		`{"ByID":{ "ann":{}},"Inner":{ "ann":1},"Own":{"Kept":1,"Gone":2},"Counter":{"go:unknown":1}}`:    "ByID Counter Inner Own.Gone",
		`{"ByID":{ "1":{},"01":{}}}`: "ByID",
		`[1]`:                        ".",
	} {
		if got := restore(t, mustNew(t, new(object)), []byte(marker+stored)); got != want {
			t.Errorf("%s: got %q, want %q", stored, got, want)
		}
	}
	_, losses, _ := mustNew(t, new(object)).Load([]byte(`{"Count":"many"}`))
	if want := []Loss{{"Count", "a stored string does not fit the type int8"}}; !reflect.DeepEqual(losses, want) {
		t.Errorf("got %v, want %v", losses, want)
	}
}

func TestPlainNumbersInAnAny(t *testing.T) {
	t.Parallel()
	var got []any
	restore(t, mustNew(t, &got), []byte(`[1,9007199254740993,{"go:int":2}]`))
	if want := []any{1.0, int64(9007199254740993), map[string]any{"go:int": 2.0}}; !reflect.DeepEqual(got, want) {
		t.Errorf("got %#v, want %#v", got, want)
	}
}

func TestRefusals(t *testing.T) {
	t.Parallel()
	type node struct{ Next *node }
	type stamped struct {
		time.Time
		Note string
	}
	type rows struct {
		All  []Base
		Best *Base
	}
	cycle, deep, all := new(node), new(node), []Base{{1}, {2}}
	cycle.Next = &node{cycle}
	for range maxDepth {
		deep = &node{deep}
	}
	for _, tt := range []struct {
		object any
		want   string
	}{
		{&struct{ Items []item }{}, "leaves out Items[].price, so"},
		{&struct{ Paid money }{}, "leaves out Paid.cents, so"},
		{&struct{ Event stamped }{}, "leaves out Event.Note, so"},
		{&struct {
			left
			right
		}{}, "leaves out left.ID, right.ID, so"},
		{&struct{ Out io.Writer }{}, "Out has a value of type io.Writer"},
		{&struct{ Seen map[*Base]bool }{}, "Seen has keys of type *jsonstate.Base"},
		{&struct{ Sum *big.Float }{}, "Sum has the precision of a big.Float"},
		{&struct{ Text *strings.Builder }{}, "Text has a strings.Builder, whose unexported fields JSON leaves out: wrap it"},
		{&struct{ Attrs []slog.Attr }{}, "Attrs[].Value has a slog.Value"},
		{&struct{ Link struct{ url.URL } }{}, "Link.URL.User has a url.Userinfo"},
		{&struct{ Rules []struct{ Check func() } }{}, "Rules[].Check is a func(), which is not saved"},
		{&struct {
			Jobs map[int]*struct{ done chan int }
		}{}, "Jobs[].done is a chan int"},
		{&struct{ Later *struct{ Lock *sync.Mutex } }{}, "Later.Lock is a *sync.Mutex"},
		{&url.URL{}, "give it the methods Snapshot and Restore"},
		{&trimmed{}, "give it the methods Snapshot and Restore"},
		{&struct{ A struct{ B any } }{struct{ B any }{Base{}}}, "A.B: an any holds a jsonstate.Base"},
		{cycle, "Next.Next: a *jsonstate.node is part of a cycle"},
		{deep, "nested more than"},
		{&rows{all, &all[0]}, "a *jsonstate.Base points to a field or an element"},
		{&rows{all, &all[1]}, "a *jsonstate.Base points to a field or an element"},
		{&struct{ P *[]int }{new([]int)}, "would be restored as nil"},
		{&map[float64]int{math.NaN(): 1}, "a key of type float64 cannot be restored"},
		{&map[time.Time]int{time.Now(): 1}, "a key of type time.Time cannot be restored"},
		{&[]time.Time{time.Unix(1<<40, 0)}, "outside the range"},
		{&[]suit{3}, "no such suit"},
		{&[]suit{2}, "2 becomes 1"},
	} {
		if _, err := New(tt.object); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%T: got %v, want %q", tt.object, err, tt.want)
		}
	}
}

func TestHandlesThatARestoreKeeps(t *testing.T) {
	t.Parallel()
	type part struct{ OnChange func() }
	type row struct {
		sync.Mutex
		Cache func() `json:"-"`
	}
	type object struct {
		Part  *part
		Hooks []func()
		Rows  []row
	}
	live := &object{Part: &part{func() {}}, Hooks: make([]func(), 1)}
	if copyOf(t, &object{Part: &part{}}, live); live.Part.OnChange == nil || len(live.Hooks) != 1 {
		t.Errorf("got %+v", live)
	}
}

func TestURLsAndRawMessagesAreKept(t *testing.T) {
	t.Parallel()
	type object struct {
		Hook *url.URL
		None url.URL
		Raw  []json.RawMessage
	}
	hook, _ := url.Parse("https://ann:secret@example.com/a%2Fb?x=1&y#z")
	saved := object{Hook: hook, Raw: []json.RawMessage{nil, {}}}
	for _, raw := range []string{`{"a": "x&y"}`, "null", "1\n", " 1", "{", "\"\xff\"", `{"go:raw":"a"}`, strings.Repeat("[", 9999) + strings.Repeat("]", 9999)} {
		saved.Raw = append(saved.Raw, json.RawMessage(raw))
	}
	if got := copyOf(t, &saved, new(object)); !reflect.DeepEqual(*got, saved) {
		t.Errorf("got %.500s", fmt.Sprint(*got))
	}
	var got object
	if restore(t, mustNew(t, &got), []byte(`{"Raw":[{"go:raw":"a"}]}`)); string(got.Raw[0]) != `{"go:raw":"a"}` {
		t.Errorf("got %s from plain JSON", got.Raw)
	}
}

func TestZeroValuesAreNoLoss(t *testing.T) {
	t.Parallel()
	type added struct {
		Level slog.Level
		Hash  [2]byte
		Count int `json:",string"`
		Inner struct{ Level slog.Level }
		Code  string
	}
	for saved, want := range map[added]string{{}: "", {Level: 4, Hash: [2]byte{0, 1}, Code: "0"}: "Code Hash Level"} {
		if got := restore(t, mustNew(t, new(Base)), snapshotOf(t, &saved)); got != want {
			t.Errorf("%+v: got the losses %q, want %q", saved, got, want)
		}
	}
}

func TestPlain(t *testing.T) {
	t.Parallel()
	at := time.Date(2027, 1, 8, 12, 0, 0, 0, time.FixedZone("CET", 3600))
	saved := []any{3, at, []int{1}, map[string]any{"go:int": uint8(1)}, "2027-01-08T12:00:00Z[CET]", `1\u005b`, []any{}}
	want, _ := json.Marshal(saved)
	if got, err := Plain(snapshotOf(t, &saved)); !bytes.Equal(got, want) {
		t.Errorf("got %s, %v, want %s", got, err, want)
	}
	if got, err := Plain(snapshotOf(t, &[]json.RawMessage{{}, []byte(`{"go:int":1}`)})); string(got) != `[null,{"go:int":1}]` {
		t.Errorf("got %s, %v", got, err)
	}
	for _, v := range []any{"\xff", math.NaN(), []float32{float32(math.Inf(1))}, 1i} {
		if got, err := Plain(snapshotOf(t, &v)); err == nil {
			t.Errorf("%v: got %s, want an error", v, got)
		}
	}
}

func TestRenamedZeroDoesNotBecomeTheInitialValue(t *testing.T) {
	t.Parallel()
	type flight struct{ Left, Rows int }
	for stored, want := range map[string]string{`{"Seats":0,"Rows":1}`: "Seats", `{"Seats":0,"Left":1}`: "", `{"Note":"","Rows":1}`: ""} {
		if got := restore(t, mustNew(t, &flight{Left: 60}), []byte(marker+stored)); got != want {
			t.Errorf("%s: got the losses %q, want %q", stored, got, want)
		}
	}
}

func TestZeroDoesNotBecomeAnotherValue(t *testing.T) {
	t.Parallel()
	type flight struct {
		Left int
		Free []int
		Sold map[int]string
	}
	for stored, want := range map[string]string{
		`{"Left":"0"` + "\t" + `,"Free":[]}`:  "Left", // It had the option "string".
		`{"Left":0,"Seats":[]}`:               "Seats",
		`{"Left":"","Free":[],"Holds":{}}`:    "", // Sold begins empty anyway.
		`{"Left":0,"Free":{"go:raw":"[]\n"}}`: "",
	} {
		object := &flight{60, []int{1}, map[int]string{}}
		got := restore(t, mustNew(t, object), []byte(marker+stored))
		if got != want || (want == "" && object.Left+len(object.Free) != 0) {
			t.Errorf("%s: got %+v with the losses %q, want %q", stored, object, got, want)
		}
	}
}

// cached has the methods that clients of Redis ask for.
type cached struct{ balance int }

func (c cached) MarshalBinary() ([]byte, error)     { return []byte("{}"), nil }
func (c *cached) UnmarshalBinary(data []byte) error { return nil }

func TestOwnMarshalBinaryExcusesNoField(t *testing.T) {
	t.Parallel()
	if _, err := New(&struct{ User cached }{}); err == nil || !strings.Contains(err.Error(), "User.balance") {
		t.Errorf("got %v, want a refusal", err)
	}
}

func TestZeroOfAnotherTypeBecomesNil(t *testing.T) {
	t.Parallel()
	object := &struct {
		Deleted *time.Time
		Count   *int
	}{Deleted: new(time.Now())}
	losses := restore(t, mustNew(t, object), []byte(marker+`{"Deleted":false,"Count":0}`))
	if losses != "" || object.Deleted != nil || object.Count == nil {
		t.Errorf("got %+v with the losses %q", object, losses)
	}
}

// labels marshals itself as a map, whose keys come from callers.
type labels struct{ all map[string]string }

func (l labels) MarshalJSON() ([]byte, error)     { return json.Marshal(l.all) }
func (l *labels) UnmarshalJSON(data []byte) error { return json.Unmarshal(data, &l.all) }

func TestOwnMarshalerMayWriteTheTagOfARawMessage(t *testing.T) {
	t.Parallel()
	saved, restored := []labels{{map[string]string{"go:raw": "", "x": "y"}}}, []labels{}
	if losses := restore(t, mustNew(t, &restored), snapshotOf(t, &saved)); losses != "" || !reflect.DeepEqual(restored, saved) {
		t.Errorf("got %v with the losses %q", restored, losses)
	}
}

func TestOmittedMapStaysWritable(t *testing.T) {
	t.Parallel()
	type Holds struct {
		Sold   int
		ByName map[string]int `json:",omitempty"`
	}
	type object struct {
		*Holds
		Inner      Holds
		Open, None map[string]int `json:",omitempty"`
	}
	filled := func() map[string]int { return map[string]int{"deleted": 1} }
	got := object{Holds: &Holds{9, filled()}, Inner: Holds{9, filled()}, Open: filled()}
	restore(t, mustNew(t, &got), []byte(`{"Sold":1,"Inner":{"Sold":2}}`))
	empty := map[string]int{}
	if want := (object{Holds: &Holds{1, empty}, Inner: Holds{2, empty}, Open: empty}); !reflect.DeepEqual(got, want) {
		t.Errorf("got %#v with %#v, want %#v", got, got.Holds, want)
	}
}
