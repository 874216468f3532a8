package relay

import (
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// TestAppend has requests as Python writes them, for dumpsCall("bank", "deposit", ("bank", 1, "x"),
// {"a": "1"}), and whether the arguments have to be read to change the object.
func TestAppend(t *testing.T) {
	t.Parallel()
	const header = "# serpent utf-8 python3.2\n"
	marshalled := ")\x04\xda\x04bank\xda\x07deposit\xdb\x03\x00\x00\x00z\x04Bank\xe9\x01\x00\x00\x00\xda\x01x\xfb\xda\x01a\xda\x0110"
	for _, tt := range []struct {
		name, format, payload, object, want string // want is empty if all of it is written anew
	}{
		{"serpent", "serpent", header + "('bank','deposit',('bank',1,'x'),{'a':'1'})", "obj_1", header + "('obj_1','deposit',('bank',1,'x'),{'a':'1'})"},
		{"serpent, a quote in the new id", "serpent", header + "('bank','deposit',('bank',1,'x'),{'a':'1'})", "o'1", ""},
		{"serpent, a NUL in the new id", "serpent", header + "('bank','deposit',(),{})", "o\x001", ""},
		{"serpent, a line break in the new id", "serpent", header + "('bank','deposit',(),{})", "o\n1", ""},
		{"serpent, a quote in the old id", "serpent", header + `("ba'nk",'deposit',('bank',1,'x'),{'a':'1'})`, "o", header + "('o','deposit',('bank',1,'x'),{'a':'1'})"},
		{"serpent, spaces", "serpent", header + "( 'bank', 'deposit', ('bank',1,'x'), {'a':'1'})", "o", ""},
		{"json", "json", `{"object": "bank", "method": "deposit", "params": ["bank", 1, "x"], "kwargs": {"a": "1"}}`, `ö"1`,
			`{"object": "ö\"1", "method": "deposit", "params": ["bank", 1, "x"], "kwargs": {"a": "1"}}`},
		{"json, another order", "json", `{"method": "deposit", "object": "bank", "params": ["bank", 1, "x"], "kwargs": {"a": "1"}}`, "o", ""},
		{"msgpack", "msgpack", "\x94\xa4bank\xa7deposit\x93\xa4bank\x01\xa1x\x81\xa1a\xa11", "obj", "\x94\xa3obj\xa7deposit\x93\xa4bank\x01\xa1x\x81\xa1a\xa11"},
		{"marshal", "marshal", marshalled, "obj_1", strings.Replace(marshalled, "\xda\x04bank", "\xf5\x05\x00\x00\x00obj_1", 1)},
		{"marshal, an argument refers to the id", "marshal",
			")\x04\xda\x04bank\xda\x07deposit\xdb\x03\x00\x00\x00r\x00\x00\x00\x00\xe9\x01\x00\x00\x00\xda\x01x\xfb\xda\x01a\xda\x0110", "obj_1", ""},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			s, _ := python.SerializerByName(tt.format)
			r, err := Read(wire.Message{Type: wire.MsgInvoke, Serializer: s.ID(), Seq: 7, Payload: []byte(tt.payload)}, s, time.Time{})
			if err != nil || r.Method() != "deposit" {
				t.Fatalf("method %q, error %v", r.Method(), err)
			}
			b, err := r.Append(nil, tt.object)
			if err != nil {
				t.Fatal(err)
			}
			m, rest, err := wire.ParseMessage(b, len(b))
			if err != nil || len(rest) > 0 || m.Seq != 7 {
				t.Fatalf("got number %d, %d bytes more, error %v", m.Seq, len(rest), err)
			}
			if tt.want != "" && string(m.Payload) != tt.want {
				t.Errorf("got  %q\nwant %q", m.Payload, tt.want)
			}
			want, err := s.ParseRequest([]byte(tt.payload))
			if err != nil {
				t.Fatal(err)
			}
			want.Object = tt.object
			if got, err := s.ParseRequest(m.Payload); err != nil || !reflect.DeepEqual(got, want) {
				t.Errorf("got  %v, %v\nwant %v", got, err, want)
			}
		})
	}
}

// FuzzAppend changes the object of any request that a serializer reads, and nothing else of it.
func FuzzAppend(f *testing.F) {
	for _, s := range python.Serializers() {
		for _, object := range []string{"bank", "a'b", `a"b\`, "ö", ""} {
			payload, err := s.AppendRequest(nil, python.Request{Object: object, Method: "m", Args: []any{object, int64(1)}, Kwargs: map[string]any{"k": "m"}})
			if err != nil {
				f.Fatal(err)
			}
			f.Add(s.ID(), payload, "new")
		}
	}
	f.Fuzz(func(t *testing.T, format uint8, payload []byte, object string) {
		s, ok := python.SerializerByID(format)
		if !ok || strings.ToValidUTF8(object, "") != object {
			return
		}
		want, err := s.ParseRequest(payload)
		if err != nil {
			Read(wire.Message{Payload: payload}, s, time.Time{}) // must not panic
			return
		}
		r, err := Read(wire.Message{Payload: payload}, s, time.Time{})
		if err != nil || r.Object() != want.Object || r.Method() != want.Method {
			t.Fatalf("%s: got %q, %q, %v: want %q, %q", s.Name(), r.Object(), r.Method(), err, want.Object, want.Method)
		}
		b, err := r.Append(nil, object)
		if err != nil {
			return // a value that is read but not written
		}
		m, _, err := wire.ParseMessage(b, len(b))
		if err != nil {
			t.Fatal(err)
		}
		got, err := s.ParseRequest(m.Payload)
		if err != nil || got.Object != object || got.Method != want.Method || len(got.Args) != len(want.Args) || len(got.Kwargs) != len(want.Kwargs) {
			t.Fatalf("%s: got %v, %v: want %v with object %q", s.Name(), got, err, want, object)
		}
	})
}

// TestAnnotations has what becomes of annotations on both ways.
func TestAnnotations(t *testing.T) {
	t.Parallel()
	s, _ := python.SerializerByName("msgpack")
	payload, err := s.AppendRequest(nil, python.Request{Object: "bank", Method: "m"})
	if err != nil {
		t.Fatal(err)
	}
	b, err := wire.AppendMessage(nil, wire.Header{Type: wire.MsgInvoke, Serializer: s.ID()},
		map[string][]byte{"TEST": []byte("x"), wire.AnnotationDeadline: {0, 0, 0, 5}}, payload)
	if err != nil {
		t.Fatal(err)
	}
	m, _, err := wire.ParseMessage(b, len(b))
	if err != nil {
		t.Fatal(err)
	}
	r, err := Read(m, s, time.Now().Add(-time.Second))
	if err != nil {
		t.Fatal(err)
	}
	if b, err = r.Append(nil, "other"); err != nil {
		t.Fatal(err)
	}
	m, _, _ = wire.ParseMessage(b, len(b))
	want := map[string][]byte{"TEST": []byte("x"), wire.AnnotationDeadline: {0, 0, 0, 1}}
	if got := m.AnnotationMap(); !reflect.DeepEqual(got, want) {
		t.Errorf("request: got %q, want %q", got, want)
	}

	b, err = wire.AppendMessage(nil, wire.Header{Type: wire.MsgResult}, map[string][]byte{"TEST": []byte("x"), wire.AnnotationNotExecuted: nil}, nil)
	if err != nil {
		t.Fatal(err)
	}
	m, _, _ = wire.ParseMessage(b, len(b))
	for native, want := range map[bool]int{true: 2, false: 1} {
		b, err := r.AppendReply(nil, m, native)
		if err != nil {
			t.Fatal(err)
		}
		if reply, _, _ := wire.ParseMessage(b, len(b)); len(reply.AnnotationMap()) != want {
			t.Errorf("reply, native %v: got %q, want %d", native, reply.AnnotationMap(), want)
		}
	}
}

// TestRewrite has requests that another parser than this one, or a quick look, would read
// differently. What the server gets has to be what was read here.
func TestRewrite(t *testing.T) {
	t.Parallel()
	const header = "# serpent utf-8 python3.2\n"
	for _, tt := range []struct {
		name, format, payload string
		flags                 uint16
		object, method        string
		methods               []string
	}{
		{"plain", "serpent", header + "('bank','deposit',(1,),{})", 0, "bank", "deposit", []string{"deposit"}},
		{"json, two methods", "json", `{"object": "bank", "method": "deposit", "params": [], "kwargs": {}, "method": "close"}`, 0, "bank", "close", []string{"close"}},
		{"json, two methods, an escape", "json", `{"object": "bank", "method": "deposit", "params": [], "kwargs": {}, "\u006dethod": "close"}`, 0, "bank", "close", []string{"close"}},
		{"json, two objects", "json", `{"object": "bank", "method": "deposit", "params": [], "kwargs": {}, "object": "vault"}`, 0, "vault", "deposit", []string{"deposit"}},
		{"serpent, a method of two texts", "serpent", header + "('bank','clo' 'se',(),{})", 0, "bank", "close", []string{"close"}},
		{"serpent, an empty text before the method", "serpent", header + "('bank','''close''',(),{})", 0, "bank", "close", []string{"close"}},
		{"a batch that is called as an attribute is read", "serpent", header + "('bank','__getattr__',[('close',(),{})],None)", wire.FlagBatch, "bank", "__getattr__", []string{"close"}},
		{"a batch", "serpent", header + "('bank','<batch>',[('deposit',(1,),{}),('clo' 'se',(),{})],None)", wire.FlagBatch, "bank", "<batch>", []string{"deposit", "close"}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			s, _ := python.SerializerByName(tt.format)
			r, err := Read(wire.Message{Type: wire.MsgInvoke, Serializer: s.ID(), Flags: tt.flags, Payload: []byte(tt.payload)}, s, time.Time{})
			if err != nil {
				t.Fatal(err)
			}
			if err := r.Rewrite(); err != nil {
				t.Fatal(err)
			}
			if r.Object() != tt.object || r.Method() != tt.method || !reflect.DeepEqual(r.Methods(), tt.methods) {
				t.Errorf("got %q, %q, %q, want %q, %q, %q", r.Object(), r.Method(), r.Methods(), tt.object, tt.method, tt.methods)
			}
			sent, err := s.ParseRequest(r.Payload)
			if err != nil {
				t.Fatal(err)
			}
			if plain, err := s.AppendRequest(nil, sent); err != nil || string(plain) != string(r.Payload) {
				t.Errorf("the server gets %q, which this program would write as %q", r.Payload, plain)
			}
		})
	}
	for format, payload := range map[string]string{
		"serpent": "#\r('vault','close',(1,\n('bank','deposit',5)),{})", // to Python the first line is shorter
		"marshal": ")\x04\xda\x04bank\xda\x04sp\xe4t)\x00{0",            // which it takes for Latin-1
	} {
		s, _ := python.SerializerByName(format)
		if r, err := Read(wire.Message{Payload: []byte(payload)}, s, time.Time{}); err == nil {
			t.Errorf("%s: %q was read as a call of %s.%s", format, payload, r.Object(), r.Method())
		}
	}
}
