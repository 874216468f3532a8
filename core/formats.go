package core

import (
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/parse"
)

// serverFormats returns the serializers that a server accepts from Pyro5 and from Pyro4 clients,
// keyed by id.
func serverFormats(r python.Replacer, xml, pickle bool, more []python.Serializer) (formats, formats4 map[uint8]python.Serializer) {
	all, all4 := append(python.Serializers(), more...), python.Pyro4Serializers()
	if xml {
		all = append(all, python.XML{})
	}
	if pickle {
		all4 = append(all4, python.PickleSerializers()...)
	}
	byID := func(all []python.Serializer) map[uint8]python.Serializer {
		m := make(map[uint8]python.Serializer, len(all))
		for _, s := range all {
			m[s.ID()] = python.WithReplacer(s, r)
		}
		return m
	}
	return byID(all), byID(all4)
}

// checkFormats returns an error if a custom serializer's id or name is missing or taken.
func checkFormats(formats []python.Serializer) error {
	known := append(python.Serializers(), python.XML{})
	for i, s := range formats {
		if s == nil || s.ID() == 0 || s.Name() == "" {
			return fmt.Errorf("core: format %d: want a serializer with a name, and an id above 0", i+1)
		}
		for _, other := range known {
			if s.ID() == other.ID() || s.Name() == other.Name() {
				return fmt.Errorf("core: format %q with id %d: there is already %q with id %d", s.Name(), s.ID(), other.Name(), other.ID())
			}
		}
		known = append(known, s)
	}
	return nil
}

// formatByName returns the named serializer of a protocol version. more are the custom serializers.
func formatByName(version int, name string, more []python.Serializer) (python.Serializer, error) {
	find := python.SerializerByName
	switch version {
	case wire.ProtocolVersion:
		if err := checkFormats(more); err != nil {
			return nil, err
		}
		if i := slices.IndexFunc(more, func(s python.Serializer) bool { return s.Name() == name }); i >= 0 {
			return more[i], nil
		}
	case wire.Version48:
		find = python.Pyro4SerializerByName
	default:
		return nil, fmt.Errorf("core: unknown protocol %d, want %d or %d", version, wire.ProtocolVersion, wire.Version48)
	}
	s, ok := find(name)
	if !ok {
		return nil, fmt.Errorf("core: unknown serializer %q", name)
	}
	return s, nil
}

// bytesReprVariable is the environment variable that Pyro5 reads too, so that one setting covers
// both Go and Python programs.
const bytesReprVariable = "PYRO_SERPENT_BYTES_REPR"

// withBytesRepr makes serpent write bytes as literals if the program (wanted) or the environment
// asks for that.  Other serializers are returned as they are, and so is the serpent of Pyro4, which
// has no such setting.
func withBytesRepr(s python.Serializer, wanted bool) (python.Serializer, error) {
	serpent, ok := s.(python.Serpent)
	if !ok || serpent.Pyro4 {
		return s, nil
	}
	if text := os.Getenv(bytesReprVariable); !wanted && strings.TrimSpace(text) != "" {
		var err error
		if wanted, err = parse.Bool(text); err != nil {
			return nil, fmt.Errorf("core: %s is %q: %w", bytesReprVariable, text, err)
		}
	}
	serpent.BytesRepr = wanted
	return serpent, nil
}
