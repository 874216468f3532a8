package dial

import (
	"errors"
	"fmt"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// ParseRequest takes the payload of CONNECT apart.
func ParseRequest(v any, withObject bool) (handshake, object any, err error) {
	var dict map[string]any
	switch v := v.(type) {
	case map[string]any:
		dict = v
	case []any:
		return nil, nil, errors.New("list indices must be integers or slices, not str")
	case python.Tuple:
		return nil, nil, errors.New("tuple indices must be integers or slices, not str")
	case string:
		return nil, nil, errors.New("string indices must be integers, not 'str'")
	default:
		return nil, nil, fmt.Errorf("'%s' object is not subscriptable", python.TypeName(v))
	}
	for _, key := range []string{"handshake", "object"} {
		if _, ok := dict[key]; !ok && (withObject || key != "object") {
			return nil, nil, fmt.Errorf("'%s'", key) // the text of KeyError
		}
	}
	return dict["handshake"], dict["object"], nil
}

// MarshalID is the serializer of refusals that are sent before the client's serializer is known.
const MarshalID = 2

// AppendRefusal encodes the text of a CONNECTFAIL. In marshal it uses the exact form that Pyro5
// sends: a short ASCII string with the reference flag.
func AppendRefusal(dst []byte, serializerID uint8, text string) ([]byte, error) {
	if serializerID == MarshalID && len(text) < 256 && wire.IsASCII(text) {
		return append(append(dst, 'z'|0x80, byte(len(text))), text...), nil
	}
	s, ok := python.SerializerByID(serializerID)
	if !ok {
		return dst, errors.New("unknown serializer")
	}
	return s.AppendValue(dst, text)
}

// Metadata returns the value of "meta" in CONNECTOK, and of get_metadata.
func Metadata(methods, oneway, attrs []string) python.Dict {
	d := python.Dict{
		{Key: "methods", Value: textSet(methods)},
		{Key: "oneway", Value: textSet(oneway)},
		{Key: "attrs", Value: textSet(attrs)},
	}
	if len(oneway) > 0 {
		d = append(d, python.Pair{Key: "oneways", Value: textSet(oneway)}) // Java's Pyrolite reads this key, and would otherwise wait for replies
	}
	return d
}

// ParseMetadata decodes a value from [Metadata] into sorted lists.
func ParseMetadata(v any) (methods, oneway, attrs []string, err error) {
	meta, ok := v.(map[string]any)
	if !ok {
		return nil, nil, nil, wire.Errorf("metadata is %s, want dict", python.TypeName(v))
	}
	for _, part := range []struct {
		key  string
		list *[]string
	}{{"methods", &methods}, {"oneway", &oneway}, {"attrs", &attrs}} {
		items, _ := python.Sequence(meta[part.key])
		names, ok := python.Texts(items)
		if _, given := meta[part.key]; !ok || !given {
			return nil, nil, nil, wire.Errorf("metadata has no list of names as %q", part.key)
		}
		slices.Sort(names)
		*part.list = slices.Compact(names)
	}
	return methods, oneway, attrs, nil
}

// Metadata4 is like Metadata, for Pyro4.  It uses lists, because the first Pyro4 version with
// metadata could not send sets.
func Metadata4(methods, oneway, attrs []string) python.Dict {
	return python.Dict{{Key: "methods", Value: methods}, {Key: "oneway", Value: oneway}, {Key: "attrs", Value: attrs}}
}

func textSet(names []string) python.Set {
	set := make(python.Set, len(names))
	for i, name := range names {
		set[i] = name
	}
	return set
}
