package wire

import (
	"bytes"
	"compress/zlib"
	"encoding/hex"
	"errors"
	"io"
	"maps"
	"runtime"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/pyro-cluster/pyro-cluster/core/python"
)

func fromHex(t testing.TB, s string) []byte {
	t.Helper()
	b, err := hex.DecodeString(strings.ReplaceAll(s, " ", ""))
	if err != nil {
		t.Fatal(err)
	}
	return b
}

var zeroID = strings.Repeat(" 00", 16)

// golden are messages as Pyro5 5.17 (CPython 3.11) sends them: protocol.SendingMessage(...).data in
// hexadecimal.
var golden = []struct {
	name        string
	frame       string
	header      Header // without lengths
	annotations map[string][]byte
	payload     string
	rewritten   bool // the bytes come out the same when written again (deflate's may not)
}{
	{
		name: "CONNECT in serpent",
		frame: "50 59 52 4f 01 f6 01 01 00 00 00 00 00 00 00 4a 00 00 00 00" + zeroID + "00 00 4d c5" +
			hex.EncodeToString([]byte("# serpent utf-8 python3.2\n{'handshake':'hello','object':'Pyro.NameServer'}")),
		header:    Header{Type: MsgConnect, Serializer: 1},
		payload:   "# serpent utf-8 python3.2\n{'handshake':'hello','object':'Pyro.NameServer'}",
		rewritten: true,
	},
	{
		name: "INVOKE in msgpack with annotation and correlation id",
		frame: "50 59 52 4f 01 f6 04 04 00 40 12 34 00 00 00 07 00 00 00 0b 12 34 56 78 12 34 56 78 12 34 56 78 12 34 56 78 " +
			"00 00 4d c5 41 42 43 44 00 00 00 03 78 79 7a 94 a1 6f a1 6d 90 80",
		header: Header{Type: MsgInvoke, Serializer: 4, Flags: FlagCorrelationID, Seq: 0x1234, CorrelationID: [16]byte{
			0x12, 0x34, 0x56, 0x78, 0x12, 0x34, 0x56, 0x78, 0x12, 0x34, 0x56, 0x78, 0x12, 0x34, 0x56, 0x78}},
		annotations: map[string][]byte{"ABCD": []byte("xyz")},
		payload:     "\x94\xa1o\xa1m\x90\x80",
		rewritten:   true,
	},
	{
		name:      "PING",
		frame:     "50 59 52 4f 01 f6 06 2a 00 00 00 00 00 00 00 04 00 00 00 00" + zeroID + "00 00 4d c5 70 69 6e 67",
		header:    Header{Type: MsgPing, Serializer: PingSerializer},
		payload:   "ping",
		rewritten: true,
	},
	{
		name: "RESULT, compressed",
		frame: "50 59 52 4f 01 f6 05 01 00 02 00 01 00 00 00 0c 00 00 00 00" + zeroID +
			"00 00 4d c5 78 5e 4b 4c a4 03 00 00 a0 8d 26 46",
		header:  Header{Type: MsgResult, Serializer: 1, Seq: 1},
		payload: strings.Repeat("a", 101),
	},
}

func TestGoldenFrames(t *testing.T) {
	t.Parallel()
	for _, g := range golden {
		t.Run(g.name, func(t *testing.T) {
			t.Parallel()
			frame := fromHex(t, g.frame)
			m, rest, err := ParseMessage(frame, 1<<20)
			if err != nil || len(rest) != 0 {
				t.Fatalf("parse: %v, %d bytes left", err, len(rest))
			}
			checkMessage(t, m, g.header, g.annotations, g.payload)
			if !g.rewritten {
				return
			}
			out, err := AppendMessage(nil, g.header, g.annotations, []byte(g.payload))
			if err != nil || !bytes.Equal(out, frame) {
				t.Fatalf("append: %v\n got %x\nwant %x", err, out, frame)
			}
		})
	}
}

func checkMessage(t *testing.T, m Message, h Header, a map[string][]byte, payload string) {
	t.Helper()
	h.payloadLen, h.AnnotationsLen = m.payloadLen, m.AnnotationsLen
	if m.Header != h {
		t.Errorf("header:\n got %+v\nwant %+v", m.Header, h)
	}
	if got := m.AnnotationMap(); !maps.EqualFunc(got, a, bytes.Equal) {
		t.Errorf("annotations: got %q, want %q", got, a)
	}
	if string(m.Payload) != payload {
		t.Errorf("payload: got %q, want %q", m.Payload, payload)
	}
}

// TestCutFrames cuts every golden frame at every offset, and reads what is left byte by byte.
func TestCutFrames(t *testing.T) {
	t.Parallel()
	for _, g := range golden {
		frame := fromHex(t, g.frame)
		for cut := range frame {
			_, _, err := ParseMessage(frame[:cut], 1<<20)
			if !errors.Is(err, io.ErrUnexpectedEOF) {
				t.Errorf("%s: parse of the first %d bytes: got %v, want %v", g.name, cut, err, io.ErrUnexpectedEOF)
			}
			_, err = readAll(iotest.OneByteReader(bytes.NewReader(frame[:cut])))
			want := io.ErrUnexpectedEOF
			if cut == 0 {
				want = io.EOF
			}
			if err != want {
				t.Errorf("%s: read of the first %d bytes: got %v, want %v", g.name, cut, err, want)
			}
		}
		m, err := readAll(iotest.OneByteReader(bytes.NewReader(frame)))
		if err != nil || string(m.Payload) != g.payload {
			t.Errorf("%s: one byte at a time: got %q, %v, want %q", g.name, m.Payload, err, g.payload)
		}
	}
}

// readAll reads a message from r through a wire.
func readAll(r io.Reader) (Message, error) {
	return New(readOnlyConn{Reader: r}, 1<<20).ReadMessage()
}

func TestBadFrames(t *testing.T) {
	t.Parallel()
	ping := fromHex(t, golden[2].frame)
	annotated := fromHex(t, golden[1].frame)
	change := func(frame []byte, at int, b ...byte) []byte {
		frame = bytes.Clone(frame)
		copy(frame[at:], b)
		return frame
	}
	compressed := func(payload []byte) []byte {
		b, err := AppendMessage(nil, Header{Type: MsgResult, Flags: FlagCompressed}, nil, payload)
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	for _, test := range []struct {
		name  string
		frame []byte
		want  string
	}{
		{"tag", change(ping, 0, 'X'), "invalid data"},
		{"version 503", change(ping, 4, 0x01, 0xf7), "invalid protocol version: 503"},
		{"protocol 48", change(ping, 4, 0x00, 0x30), "invalid protocol version: 48"},
		{"magic", change(ping, 38, 0), "invalid message or protocol version"},
		{"payload a byte too large", change(ping, 12, 0, 0, 0x03, 0xe9), "message too large (1001, max=1000)"},
		{"sum of the lengths beyond 32 bits", change(ping, 16, 0xff, 0xff, 0xff, 0xff), "message too large (4294967299, max=1000)"},
		{"both too large together", change(change(ping, 12, 0, 0, 2), 16, 0, 0, 2), "message too large (1028, max=1000)"},
		{"chunk longer than the annotations", change(annotated, 47, 4), "annotation chunk length exceeds remaining data"},
		{"end of a chunk beyond 32 bits", change(annotated, 44, 0xff, 0xff, 0xff, 0xff), "annotation chunk length exceeds remaining data"},
		{"chunk shorter than the annotations", change(annotated, 47, 2), "annotation chunk length exceeds remaining data"},
		{"annotation id", change(annotated, 40, 0xff), `annotation id "\xffBCD" is not ascii`},
		{"no zlib", compressed([]byte("plain")), "compressed payload: zlib: invalid header"},
		{"zlib cut", compressed([]byte{0x78, 0x5e, 0x4b}), "compressed payload: unexpected EOF"},
		{"too large when inflated", compressed(deflate(t, 1001)), "message too large (inflated, max=1000)"},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			frame := test.frame
			if len(frame) < 1000 {
				frame = append(bytes.Clone(frame), make([]byte, 1000)...)
			}
			_, _, err := ParseMessage(frame, 1000)
			if err == nil || err.Error() != test.want || !errors.Is(err, python.ProtocolError) {
				t.Errorf("parse: got %v, want %s", err, test.want)
			}
			w := New(readOnlyConn{Reader: bytes.NewReader(frame)}, 1000)
			if _, err := w.ReadMessage(); err == nil || err.Error() != test.want {
				t.Errorf("read: got %v, want %s", err, test.want)
			}
		})
	}
}

// deflate compresses n zeros.
func deflate(t testing.TB, n int) []byte {
	var b bytes.Buffer
	z := zlib.NewWriter(&b)
	if _, err := z.Write(make([]byte, n)); err != nil {
		t.Fatal(err)
	}
	if err := z.Close(); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// allocated is how many bytes f takes, whether it keeps them or not.  No other test may run
// meanwhile.
func allocated(f func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

// TestMemoryOfLies reads messages that claim to be long and are not.
func TestMemoryOfLies(t *testing.T) {
	t.Run("lengths", func(t *testing.T) {
		frame := fromHex(t, golden[2].frame)
		copy(frame[12:], []byte{0, 0x20, 0, 0}) // 2 MiB
		var err error
		n := allocated(func() {
			_, err = New(readOnlyConn{Reader: bytes.NewReader(frame)}, 4<<20).ReadMessage()
		})
		if err != io.ErrUnexpectedEOF || n > 1<<20 {
			t.Errorf("2 MiB claimed, 4 bytes sent: got %v and %d bytes allocated, want %v and less than 1 MiB", err, n, io.ErrUnexpectedEOF)
		}
	})
	t.Run("inflating stops at the limit", func(t *testing.T) {
		// A parser that inflated everything before it checked the size would report the checksum.
		packed := deflate(t, 1100)
		packed[len(packed)-1]++
		frame, err := AppendMessage(nil, Header{Type: MsgInvoke, Flags: FlagCompressed}, nil, packed)
		if err != nil {
			t.Fatal(err)
		}
		if _, _, err := ParseMessage(frame, 1000); !errors.Is(err, python.MessageTooLargeError) {
			t.Errorf("1100 bytes with a limit of 1000: got %v, want %v", err, python.MessageTooLargeError)
		}
	})
}

func TestAppendMessage(t *testing.T) {
	t.Parallel()
	t.Run("annotation ids", func(t *testing.T) {
		t.Parallel()
		for _, id := range []string{"", "ABC", "ABCDE", "ÄBC"} {
			b, err := AppendMessage([]byte("kept"), Header{}, map[string][]byte{id: nil}, nil)
			if err == nil || string(b) != "kept" {
				t.Errorf("id %q: got %q, %v, want an error", id, b, err)
			}
		}
	})
	t.Run("order", func(t *testing.T) {
		t.Parallel()
		a := map[string][]byte{"BBBB": []byte("2"), "AAAA": []byte("1"), "CCCC": nil}
		b, err := AppendMessage(nil, Header{}, a, []byte("p"))
		if err != nil {
			t.Fatal(err)
		}
		if want := "AAAA\x00\x00\x00\x011BBBB\x00\x00\x00\x012CCCC\x00\x00\x00\x00p"; string(b[HeaderBytes:]) != want {
			t.Errorf("got %q, want %q", b[HeaderBytes:], want)
		}
	})
	t.Run("the last of several counts", func(t *testing.T) {
		t.Parallel()
		m := Message{Annotations: []byte("AAAA\x00\x00\x00\x011AAAA\x00\x00\x00\x012")}
		if data, ok := m.Annotation("AAAA"); !ok || string(data) != "2" {
			t.Errorf("got %q, %v, want 2", data, ok)
		}
		if got := m.AnnotationMap(); string(got["AAAA"]) != "2" {
			t.Errorf("got %q, want 2", got)
		}
	})
}

// FuzzParseMessage checks that what is parsed is written to the same bytes again, and that the size
// bound holds.
func FuzzParseMessage(f *testing.F) {
	for _, g := range golden {
		f.Add(fromHex(f, g.frame))
	}
	const limit = 1 << 16
	f.Fuzz(func(t *testing.T, data []byte) {
		m, rest, err := ParseMessage(data, limit)
		if err != nil {
			return
		}
		if len(m.Payload)+len(m.Annotations) > limit {
			t.Fatalf("%d bytes, limit %d", len(m.Payload)+len(m.Annotations), limit)
		}
		again, err := AppendMessage(nil, m.Header, m.AnnotationMap(), m.Payload)
		if err != nil {
			t.Fatalf("append: %v", err)
		}
		m2, _, err := ParseMessage(again, limit+HeaderBytes)
		if err != nil {
			t.Fatalf("parse what was appended: %v", err)
		}
		if !bytes.Equal(m2.Payload, m.Payload) || !maps.EqualFunc(m2.AnnotationMap(), m.AnnotationMap(), bytes.Equal) {
			t.Fatalf("got %+v, want %+v", m2, m)
		}
		if len(rest) >= len(data) {
			t.Fatalf("%d bytes left of %d", len(rest), len(data))
		}
	})
}

// TestFrameAllocs reads and writes messages with buffers that are there already.
func TestFrameAllocs(t *testing.T) {
	frame := fromHex(t, golden[0].frame)
	source := bytes.NewReader(frame)
	w := New(readOnlyConn{Reader: source}, 1000)
	payload := []byte(golden[0].payload)
	n := testing.AllocsPerRun(100, func() {
		source.Reset(frame)
		m, err := w.ReadMessage()
		if err != nil {
			t.Fatal(err)
		}
		if w.Out, err = AppendMessage(w.Out[:0], m.Header, nil, payload); err != nil {
			t.Fatal(err)
		}
	})
	if n != 0 || !bytes.Equal(w.Out, frame) {
		t.Errorf("%v allocations per message, want 0", n)
	}
}
