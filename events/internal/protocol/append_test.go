package protocol

import (
	"fmt"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/varint"
)

// Python's clients leave the check of the size to the node.
func TestParseNewEventsNamesTheLimit(t *testing.T) {
	t.Parallel()
	parse := func(size int) error {
		data := append([]byte{python.Msgpack{}.ID()}, make([]byte, size)...)
		_, err := ParseNewEvents(varint.AppendBytes([]byte{0, 0}, data))
		return err
	}
	if err := parse(MaxDurableBytes); err != nil {
		t.Errorf("at the limit: %v", err)
	}
	want := fmt.Sprintf("message of %d bytes: want at most %d", MaxDurableBytes+1, MaxDurableBytes)
	if err := parse(MaxDurableBytes + 1); err == nil || err.Error() != want {
		t.Errorf("got %v, want %s", err, want)
	}
}
