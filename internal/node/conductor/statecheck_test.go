package conductor

import (
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core/pipeline"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// rawReply returns a server's answer with this payload.
func rawReply(t *testing.T, s python.Serializer, payload string) *pipeline.Reply {
	t.Helper()
	header := make([]byte, 40)
	copy(header, "PYRO\x01\xf6\x05")
	header[7] = s.ID()
	binary.BigEndian.PutUint32(header[12:], uint32(len(payload)))
	copy(header[38:], "\x4d\xc5")
	r, err := pipeline.ParseReply(append(header, payload...))
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// The states are what marshal.dumps of CPython 3.11 has returned.
var stateRows = []struct{ name, state, want string }{
	{"all plain types", "\xdb\x0d\x00\x00\x00NTF.\xe9\x01\x00\x00\x00l\xfb\xff\xff\xff\x00\x00\x00\x00\x00\x00\x00\x00\x00\x04\xe7\x00\x00\x00\x00\x00\x00\xf8?" +
		"\xf9\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00@\xf5\x02\x00\x00\x00\xc3\xa9<\x01\x00\x00\x00r\x01\x00\x00\x00>\x01\x00\x00\x00\xe9\x02\x00\x00\x00\xa9\x00{0", ""},
	{"an immutable tuple twice", "\xdb\x02\x00\x00\x00\xa9\x03\xe9\x01\x00\x00\x00\xda\x01a\xf3\x01\x00\x00\x00br\x01\x00\x00\x00", ""},
	{"__class__ as a value", "\xfb\xda\x01a\xda\x09__class__0", ""},
	{"a dict twice", "\xfb\xda\x05by_id{\xe9\x11\x00\x00\x00\xfb\xda\x01n\xe9\x00\x00\x00\x0000\xda\x07by_name{\xda\x03joer\x03\x00\x00\x0000",
		`state["by_name"]["joe"] is a list, dict or set that is also in another place`},
	{"a list in itself", "\xdb\x01\x00\x00\x00r\x00\x00\x00\x00", "state[0] is a list"},
	{"a tuple with a list twice", "\xdb\x02\x00\x00\x00\xa9\x02\xe9\x01\x00\x00\x00[\x01\x00\x00\x00\xe9\x02\x00\x00\x00r\x01\x00\x00\x00", "state[1] is a list"},
	{"__class__ as a key", "\xfb\xda\x05users[\x01\x00\x00\x00{\xda\x09__class__\xe9\x01\x00\x00\x0000", `state["users"][0]["__class__"] is a key`},
	{"__class__ as a key by reference", "\xdb\x02\x00\x00\x00\xda\x09__class__{r\x01\x00\x00\x00\xe9\x01\x00\x00\x000", `state[1]["__class__"] is a key`},
	{"StopIteration", "\xdb\x01\x00\x00\x00S", "state[0] is no plain data"},
	{"deep", strings.Repeat(")\x01", maxStateDepth) + "N", ""},
	{"too deep", strings.Repeat(")\x01", maxStateDepth+1) + "N", "nested deeper"},
}

func TestCheckState(t *testing.T) {
	t.Parallel()
	for _, row := range stateRows {
		err := checkState(rawReply(t, python.Marshal{}, row.state), "get_state", nil)
		switch {
		case row.want == "" && err != nil:
			t.Errorf("%s: got %v, want no error", row.name, err)
		case row.want != "" && (!errors.Is(err, errUnsavable) || !strings.Contains(err.Error(), row.want)):
			t.Errorf("%s: got %v, want %q", row.name, err, row.want)
		}
	}
}

// Users of pc.serve have not written the getter, so the error does not name it.
func TestCheckStateNamesOnlyOwnGetters(t *testing.T) {
	t.Parallel()
	request, err := pipeline.NewRequest("get")
	if err != nil {
		t.Fatal(err)
	}
	raised, err := request.RaisedReply(python.TypeError.New("cannot save Bank.lock"))
	if err != nil {
		t.Fatal(err)
	}
	for get, want := range map[string]string{
		joinedGet:   "the state cannot be saved: cannot save Bank.lock",
		"get_state": "the state cannot be saved: get_state raises TypeError: cannot save Bank.lock; let get_state return plain data, or bytes that the class encodes itself",
	} {
		if err := checkState(raised, get, nil); !errors.Is(err, errUnsavable) || err.Error() != want {
			t.Errorf("%s: got %v, want %s", get, err, want)
		}
	}
}

// Whatever is cut off is refused, and no change of a byte makes the scan panic.
func TestScanOfDamagedStates(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2))
	for _, row := range stateRows {
		for n := range len(row.state) {
			if _, err := scanState(rawReply(t, python.Marshal{}, row.state[:n])); err == nil {
				t.Errorf("%s: the first %d bytes pass for a state", row.name, n)
			}
			damaged := []byte(row.state)
			damaged[n] = byte(random.Uint32())
			scanState(rawReply(t, python.Marshal{}, string(damaged)))
		}
	}
}

func TestCheckStateAsksSerpentAboutBytes(t *testing.T) {
	t.Parallel()
	const twoBytes = "[\x02\x00\x00\x00\xf3\x01\x00\x00\x00ar\x00\x00\x00\x00"
	const base64 = "{'data': 'YQ==', 'encoding': 'base64'}"
	for _, row := range []struct {
		name, state, serpent string // serpent is empty if it must not be asked for
		raises               string
		changed              bool
	}{
		{name: "no bytes", state: "[\x01\x00\x00\x00N"},
		{name: "nothing but bytes", state: "s\x01\x00\x00\x00a"},
		{name: "bytes", state: twoBytes, serpent: "[" + base64 + "," + base64 + "]"},
		{name: "bytes as literals", state: twoBytes, serpent: `[b'\'',b"'"]`},
		{name: "an array", state: twoBytes, serpent: "[" + base64 + ",[1]]", changed: true},
		{name: "a numpy float and a text", state: twoBytes, serpent: `[b'',np.float64(1.0),"b'a'"]`, changed: true},
		{name: "a numpy array", state: twoBytes, raises: "don't know how to serialize class <class 'numpy.ndarray'>", changed: true},
		{name: "None as a key", state: twoBytes, raises: "one of the keys in a dict or set is not of a primitive hashable type"},
	} {
		err := checkState(rawReply(t, python.Marshal{}, row.state), "get_state", func(r *pipeline.Request) (*pipeline.Reply, error) {
			if row.raises != "" {
				return r.RaisedReply(python.TypeError.New("%s", row.raises))
			}
			if row.serpent == "" {
				t.Errorf("%s: the member is asked again", row.name)
			}
			return rawReply(t, python.Serpent{}, row.serpent), nil
		})
		if errors.Is(err, errUnsavable) != row.changed || (err != nil) != row.changed {
			t.Errorf("%s: got %v, want an error: %v", row.name, err, row.changed)
		}
	}
}

func TestSameState(t *testing.T) {
	t.Parallel()
	const ab = "\xfb\xda\x01a\xe9\x01\x00\x00\x00\xda\x01b<\x02\x00\x00\x00r\x02\x00\x00\x00\xe9\x09\x00\x00\x000" // {"a": 1, "b": {1, 9}}
	for _, row := range []struct {
		name, a, b string
		want       bool
	}{
		{"order of dicts and sets", ab, "\xfb\xda\x01b<\x02\x00\x00\x00\xe9\x09\x00\x00\x00\xe9\x01\x00\x00\x00\xda\x01ar\x03\x00\x00\x000", true},
		{"encoding of a text", "z\x01a", "u\x01\x00\x00\x00a", true},
		{"another number", ab, strings.Replace(ab, "\x09", "\x08", 1), false},
		{"order of a tuple", ")\x02TF", ")\x02FT", false},
		{"values swapped between keys", "{z\x01aTz\x01bF0", "{z\x01aFz\x01bT0", false},
		{"tuple and list", ")\x01N", "[\x01\x00\x00\x00N", false},
		{"sign", "l\x01\x00\x00\x00\x01\x00", "l\xff\xff\xff\xff\x01\x00", false},
	} {
		if got := sameState(rawReply(t, python.Marshal{}, row.a), rawReply(t, python.Marshal{}, row.b)); got != row.want {
			t.Errorf("%s: got %v, want %v", row.name, got, row.want)
		}
	}
}

// Checking a state and passing it on allocate nothing for each value.
func TestLargeStateIsNotDecoded(t *testing.T) {
	const n = 10_000
	state := rawReply(t, python.Marshal{}, string(binary.LittleEndian.AppendUint32([]byte("["), n))+strings.Repeat("{z\x02idz\x03joe0", n))
	allocations := testing.AllocsPerRun(1, func() {
		_, err := plainState(state.Message).setRequest("set_state")
		if err := errors.Join(err, checkState(state, "get_state", nil)); err != nil {
			t.Fatal(err)
		}
	})
	if allocations > n/10 {
		t.Errorf("%v allocations for %d dicts", allocations, n)
	}
}
