package python

import (
	"bytes"
	"testing"
)

func TestPointerToDictIsSentAsDict(t *testing.T) {
	t.Parallel()
	d := Dict{{Key: "a", Value: 1}}
	for _, s := range []Serializer{Serpent{}, Msgpack{}, JSON{}} {
		want, _ := s.AppendValue(nil, d)
		if got, err := s.AppendValue(nil, &d); err != nil || !bytes.Equal(got, want) {
			t.Errorf("%s: got %q and %v, want %q", s.Name(), got, err, want)
		}
	}
}
