package core

import (
	"encoding/hex"
	"errors"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// hexFormat is a serializer from outside: msgpack in hexadecimal digits.
type hexFormat struct {
	id   uint8
	name string
}

func (f hexFormat) ID() uint8    { return f.id }
func (f hexFormat) Name() string { return f.name }

func (hexFormat) AppendRequest(dst []byte, r python.Request) ([]byte, error) {
	b, err := python.Msgpack{}.AppendRequest(nil, r)
	return hex.AppendEncode(dst, b), err
}

func (hexFormat) AppendValue(dst []byte, v any) ([]byte, error) {
	b, err := python.Msgpack{}.AppendValue(nil, v)
	return hex.AppendEncode(dst, b), err
}

func (hexFormat) ParseRequest(data []byte) (python.Request, error) {
	b, err := hex.AppendDecode(nil, data)
	if err != nil {
		return python.Request{}, err
	}
	return python.Msgpack{}.ParseRequest(b)
}

func (hexFormat) ParseValue(data []byte) (any, error) {
	b, err := hex.AppendDecode(nil, data)
	if err != nil {
		return nil, err
	}
	return python.Msgpack{}.ParseValue(b)
}

// Results, exceptions, kept answers and refusals travel in a format that both programs have handed
// in.
func TestFormatFromOutside(t *testing.T) {
	t.Parallel()
	opts := ProxyOptions{Serializer: "hex", Formats: []python.Serializer{hexFormat{77, "hex"}}}
	o, d, uri := serveTill(t, DaemonOptions{Formats: opts.Formats})
	p := NewProxy(uri, opts)
	defer p.Close()
	var got string
	if err := p.Call(t.Context(), "echo", &got, "text"); err != nil || got != "text" {
		t.Errorf("echo: got %q, %v, want text", got, err)
	}
	if err := p.Call(t.Context(), "fail", nil); !errors.Is(err, python.ValueError) {
		t.Errorf("fail: got %v, want a ValueError", err)
	}
	id := giveUp(t, p, "slow", func() { within(t, o.running) })
	close(o.release)
	if err := p.Resolve(t.Context(), id, &got); err != nil || got != "done" {
		t.Errorf("kept answer: got %q, %v, want done", got, err)
	}
	stray := NewProxy(d.URI("nothing"), opts)
	defer stray.Close()
	if err := stray.Ping(t.Context()); err == nil || !strings.Contains(err.Error(), "unknown object") {
		t.Errorf("unknown object: got %v", err)
	}
}

func TestFormatsThatClash(t *testing.T) {
	t.Parallel()
	for name, formats := range map[string][]python.Serializer{
		"nil":             {nil},
		"no id":           {hexFormat{0, "hex"}},
		"id of msgpack":   {hexFormat{4, "hex"}},
		"name of json":    {hexFormat{77, "json"}},
		"with each other": {hexFormat{77, "hex"}, hexFormat{77, "other"}},
	} {
		if d, err := Listen("127.0.0.1:0", DaemonOptions{Formats: formats}); err == nil {
			d.Close()
			t.Errorf("%s: a daemon takes it", name)
		}
		p := NewProxy(python.URI{Protocol: python.ProtocolObject, Object: "x", Host: "127.0.0.1", Port: 1}, ProxyOptions{Formats: formats})
		if _, ok := errors.AsType[*LocalError](p.Ping(t.Context())); !ok {
			t.Errorf("%s: a proxy takes it", name)
		}
		p.Close()
	}
}
