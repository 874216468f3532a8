package transport

import (
	"bufio"
	"bytes"
	"encoding/hex"
	"reflect"
	"testing"
)

type message interface {
	Append([]byte) []byte
	Parse([]byte) error
}

// vectors are the bytes of version 2: nodes of different releases meet in one cluster.
var vectors = []struct {
	from  message
	fresh func() message
	want  string
}{
	{&Hello{KindRaft, RegistryGroup, "c-1", "n-1", "h:1", "n-2", []uint64{1, 300}, 5, true}, func() message { return &Hello{} },
		"01087265676973747279" + "03632d31" + "036e2d31" + "03683a31" + "036e2d32" + "0201ac02" + "05" + "01"},
	{&Reply{StatusWrongCluster, "c-2", "n-2", "no", []uint64{1}, 6}, func() message { return &Reply{} },
		"01" + "03632d32" + "036e2d32" + "026e6f" + "0101" + "06"},
}

func TestHandshakeVectors(t *testing.T) {
	t.Parallel()
	for _, v := range vectors {
		b := v.from.Append(nil)
		if got := hex.EncodeToString(b); got != v.want {
			t.Errorf("%T: got %s, want %s", v.from, got, v.want)
		}
		back := v.fresh()
		if err := back.Parse(b); err != nil || !reflect.DeepEqual(back, v.from) {
			t.Errorf("round trip: got %+v, %v, want %+v", back, err, v.from)
		}
		for i := range b {
			if v.fresh().Parse(b[:i]) == nil {
				t.Errorf("%T cut at %d: got nil, want an error", v.from, i)
			}
		}
	}
}

// What parses is the same after another round trip, and a frame is no larger than its input.
func FuzzHandshake(f *testing.F) {
	for _, v := range vectors {
		f.Add(v.from.Append(nil))
	}
	f.Add([]byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x01})
	f.Fuzz(func(t *testing.T, b []byte) {
		for _, v := range vectors {
			m, again := v.fresh(), v.fresh()
			if m.Parse(b) != nil {
				continue
			}
			if err := again.Parse(m.Append(nil)); err != nil || !reflect.DeepEqual(m, again) {
				t.Errorf("%x: read %+v, written and read again %+v, %v", b, m, again, err)
			}
		}
		if f, err := readFrame(bufio.NewReader(bytes.NewReader(b))); err == nil && len(f.Body) > len(b) {
			t.Errorf("frame % x: body of %d bytes", b, len(f.Body))
		}
	})
}
