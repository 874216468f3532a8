package protocol

import (
	"reflect"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// A message arrives as it is, whatever its length.
func TestSubmissionLengths(t *testing.T) {
	t.Parallel()
	s, _ := python.SerializerByName(DefaultSerializer)
	for _, n := range []int{0, 1, 31, 32, 100, 125, 126, 127, 128, 250, 255, 256, 257, 16_380, 16_384, 65_530, 65_536, MaxEventBytes - 5, MaxEventBytes - 4, MaxEventBytes} {
		for _, message := range []any{strings.Repeat("x", n), make([]byte, n)} {
			before := []byte("before")
			b, err := AppendSubmission(before, "topic", s, message)
			if tooLong := n > MaxEventBytes-5; tooLong != (err != nil) || !strings.HasPrefix(string(b), "before") {
				t.Errorf("%T of %d: got %d bytes, %v", message, n, len(b), err)
				continue
			} else if tooLong {
				if len(b) != len(before) {
					t.Errorf("%T of %d: %d bytes of it were left", message, n, len(b)-len(before))
				}
				continue
			}
			events, err := ParseSubmissions(b[len(before):])
			if err != nil || len(events) != 1 || events[0].Topic != "topic" {
				t.Errorf("%T of %d: got %d events, %v", message, n, len(events), err)
				continue
			}
			if v, err := s.ParseValue(events[0].Payload); err != nil || !reflect.DeepEqual(v, message) {
				t.Errorf("%T of %d: comes back as %.80v, %v", message, n, v, err)
			}
		}
	}
}
