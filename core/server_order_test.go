package core

import (
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// rack takes dicts in their order, and in none.
type rack struct {
	Label python.Dict
}

type box struct {
	Name string
	Lid  *python.Ordered
}

func (s *rack) Keys(d python.Dict, plain any) (string, error) {
	if _, ok := plain.(map[string]any); !ok {
		return "", python.TypeError.New("got %T beside a Dict, want a map", plain)
	}
	return keysOf(d), nil
}

func (s *rack) Echo(v python.Ordered) python.Ordered { return v }
func (s *rack) Open(b box) string                    { return keysOf(b.Lid.Value) }
func (s *rack) Plain(v any) any                      { return v }
func (s *rack) Drop(d python.Dict) string            { return keysOf(d) }

func (s *rack) Unpack(b *Blob) (string, error) {
	var d python.Dict
	err := b.Decode(&d)
	return keysOf(d), err
}

// keysOf are the keys of a dict, and those of the dicts in it.
func keysOf(v any) string {
	d, ok := v.(python.Dict)
	if !ok {
		return ""
	}
	var b strings.Builder
	for _, p := range d {
		b.WriteString(p.Key.(string))
		if inner := keysOf(p.Value); inner != "" {
			b.WriteString("(" + inner + ")")
		}
	}
	return b.String()
}

// Python keeps the order of a dict.  So does who asks for a Dict, with every serializer and on
// every way into a variable.
func TestOrder(t *testing.T) {
	t.Parallel()
	d := serve(t, DaemonOptions{AcceptXML: true})
	uri, err := d.Register("rack", new(rack), expose.Options{Params: map[string][]string{"drop": {"d"}}, Writable: []string{"label"}, Serial: true})
	if err != nil {
		t.Fatal(err)
	}
	sent := python.Dict{{Key: "z", Value: int64(1)}, {Key: "a", Value: python.Dict{{Key: "y", Value: int64(2)}, {Key: "b", Value: int64(3)}}}, {Key: "m", Value: nil}}
	const want = "za(yb)m"
	for _, serializer := range []string{"serpent", "marshal", "json", "msgpack", "xml"} {
		p := NewProxy(uri, ProxyOptions{Serializer: serializer})
		defer p.Close()
		var text string
		var dict python.Dict
		var whole python.Ordered
		check := func(what string, err error, got any) {
			t.Helper()
			if d, ok := got.(python.Dict); ok {
				got = keysOf(d)
			}
			if got != want || err != nil {
				t.Errorf("%s: %s: got %v, %v, want %s", serializer, what, got, err, want)
			}
		}
		err := p.Call(t.Context(), "keys", &text, sent, sent)
		check("argument", err, text)
		err = p.Call(t.Context(), "open", &text, python.Dict{{Key: "name", Value: "x"}, {Key: "lid", Value: sent}})
		check("field", err, text)
		err = p.Call(t.Context(), "drop", &text, python.Kwargs{"d": sent})
		check("keyword argument", err, text)
		err = p.Call(t.Context(), "echo", &whole, python.Ordered{Value: &python.Ordered{Value: sent}})
		check("anything", err, whole.Value)
		err = p.SetAttr(t.Context(), "label", sent)
		if err == nil {
			err = p.Attr(t.Context(), "label", &dict)
		}
		check("attribute", err, dict)
		for result, err := range p.Batch().Call("keys", sent, sent).Call("plain", sent).Do(t.Context()) {
			if m, ok := result.(map[string]any); ok && len(m) == 3 {
				continue // this result comes from the method that takes any
			}
			check("batch", err, result)
		}
		call := NewInvocation("echo")
		call.Args.Value(sent)
		if err = p.Invoke(t.Context(), call); err == nil {
			call.Result.Value(&dict)
		}
		check("invocation", err, dict)
		call.Free()
		if serializer == "xml" {
			continue
		}
		err = p.Call(t.Context(), "unpack", &text, NewBlob("x", sent))
		check("blob", err, text)
	}
}
