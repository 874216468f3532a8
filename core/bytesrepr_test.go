package core

import (
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

func TestSerpentBytesRepr(t *testing.T) {
	const literal, dict = `b'a\x00'`, `{'data': 'YQA=', 'encoding': 'base64'}`
	for _, c := range []struct {
		variable string
		option   bool
		want     string // part of the message or of the error
	}{
		{"", false, dict},
		{"off", false, dict},
		{"", true, literal},
		{"1", false, literal},
		{"True", false, literal},
		{"maybe", false, `PYRO_SERPENT_BYTES_REPR is "maybe"`},
	} {
		t.Setenv("PYRO_SERPENT_BYTES_REPR", c.variable)
		check := func(who string, s python.Serializer, err error) {
			t.Helper()
			var got []byte
			if err == nil {
				got, err = s.AppendValue(nil, []byte("a\x00"))
			}
			if err != nil {
				got = []byte(err.Error())
			}
			if !strings.Contains(string(got), c.want) {
				t.Errorf("%s, variable %q, option %v: got %s, want %s", who, c.variable, c.option, got, c.want)
			}
		}
		s, err := (&ProxyOptions{SerpentBytesRepr: c.option}).serializerFor(wire.ProtocolVersion, "serpent")
		check("proxy", s, err)
		d, err := Listen("127.0.0.1:0", DaemonOptions{SerpentBytesRepr: c.option})
		if err == nil {
			s = d.formats[python.Serpent{}.ID()]
			d.Close()
		}
		check("daemon", s, err)
	}
}
