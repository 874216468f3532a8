package python

import (
	"bytes"
	"encoding/hex"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/internal/limits"
)

func TestMsgpackSpecVectors(t *testing.T) {
	t.Parallel()
	req := Request{Object: "obj1", Method: "meth", Args: []any{int64(1), "x"}, Kwargs: map[string]any{"k": 2.5}}
	want, _ := hex.DecodeString("94a46f626a31a46d6574689201a17881a16bcb4004000000000000")
	got, err := Msgpack{}.AppendRequest(nil, req)
	if err != nil || !bytes.Equal(got, want) {
		t.Fatalf("AppendRequest = %x, %v, want %x", got, err, want)
	}
	back, err := Msgpack{}.ParseRequest(want)
	if err != nil || !reflect.DeepEqual(back, req) {
		t.Fatalf("ParseRequest = %#v, %v, want %#v", back, err, req)
	}
	for _, bad := range []string{"dd00000001", "", "94", "c1", strings.Repeat("91", limits.Depth+1) + "c0", "81c0", "9280c101"} {
		b, _ := hex.DecodeString(bad)
		v, err := Msgpack{}.ParseValue(b)
		if err == nil {
			t.Errorf("%.20s: %v", bad, v)
		}
	}
}

// Times of other programs have MessagePack's own type, and numbers that are none of Python's the
// text of theirs.
func TestMsgpackExtensions(t *testing.T) {
	t.Parallel()
	for data, want := range map[string]any{
		"d6ff6553f100":                   time.Unix(1700000000, 0),   // msgpack.Timestamp of Python's msgpack
		"d7ff773594006553f100":           time.Unix(1700000000, 5e8), // the same
		"c70cff00000001fffffff1886e0900": time.Unix(-62135596800, 1), // the same
		"c7033131" + "2e35":              1.5,                        // numpy.float32(1.5)
		"c7033131" + "2f33":              ClassDict{fractionClass, map[string]any{"_numerator": int64(1), "_denominator": int64(3)}},
		"d5313132":                       int64(12),
	} {
		b, err := hex.DecodeString(data)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := (Msgpack{}).ParseValue(b); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %v, %v, want %v", data, got, err, want)
		}
	}
}
