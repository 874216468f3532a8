package transport

import (
	"errors"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/varint"
)

// MaxString is the longest string in a message between nodes, in bytes.
const MaxString = 512

var errMalformed = errors.New("malformed message")

// NewReader returns a reader of a message between nodes.
func NewReader(message []byte) *varint.Reader { return varint.NewReader(message, errMalformed) }

// AppendString appends s, truncated to MaxString bytes.
func AppendString(b []byte, s string) []byte {
	return varint.AppendBytes(b, s[:min(len(s), MaxString)])
}
