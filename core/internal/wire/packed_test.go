package wire

import (
	"bytes"
	"slices"
	"testing"
)

// Whatever a packed message holds, its parts lie inside of it, and nothing is lost between them.
func FuzzPacked(f *testing.F) {
	calls := AppendCall(AppendCall(nil, 1, 3, 2, []byte("\x01\xa4text"), nil, 0, 7), PackedOneway, 4, 1, []byte{1}, nil, 5000, 0)
	for n := range len(calls) + 1 { // cut at every offset
		f.Add(calls[:n])
	}
	f.Add([]byte("\x00\x01\x00\x01\x2a\x00\x02\x00\x00"))
	f.Fuzz(func(t *testing.T, b []byte) {
		taken := 0
		for rest := b; len(rest) > 0; {
			var m Message
			_, next, err := CutCall(rest, &m)
			if err != nil {
				break
			}
			whole := rest[PackedCallBytes:m.Size]
			if taken += m.Size; len(next) != len(b)-taken || !bytes.Equal(slices.Concat(m.Annotations, m.Payload), whole) {
				t.Fatalf("%x: got annotations %x, payload %x and %d bytes more", rest, m.Annotations, m.Payload, len(next))
			}
			rest = next
		}
		taken = 0
		for rest := b; len(rest) > 0; {
			_, value, next, err := CutValue(rest)
			if err != nil {
				break
			}
			if taken += PackedValueBytes + len(value); len(next) != len(b)-taken {
				t.Fatalf("%x: got value %x and %d bytes more", rest, value, len(next))
			}
			rest = next
		}
	})
}
