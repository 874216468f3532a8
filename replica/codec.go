package replica

import (
	"errors"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/varint"
)

var errCorrupt = errors.New("replica: corrupt record")

// newReader returns a reader of an event or a snapshot, which are encoded with package varint.
func newReader(b []byte) *varint.Reader { return varint.NewReader(b, errCorrupt) }
