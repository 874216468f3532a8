package relay

import (
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
)

// TestPending has messages and how many answers they ask for, or hold.
func TestPending(t *testing.T) {
	t.Parallel()
	var calls []byte
	for _, seq := range []uint16{3, wire.PackedOneway, 4} {
		calls = wire.AppendCall(calls, seq, 1, 2, []byte{5, 6}, nil, 100, 0)
	}
	values := []byte("\x00\x03\x00\x01\x05\x00\x04\x00\x00")
	for _, tt := range []struct {
		name     string
		header   wire.Header
		payload  []byte
		asks     int64
		answered int64
	}{
		{"call", wire.Header{Type: wire.MsgInvoke}, nil, 1, 1},
		{"oneway", wire.Header{Type: wire.MsgInvoke, Flags: wire.FlagOneway}, nil, 0, 1},
		{"PING", wire.Header{Type: wire.MsgPing}, nil, 1, 1},
		{"packed calls", wire.Header{Type: wire.MsgInvoke, Flags: wire.FlagPacked}, calls, 2, 1},
		{"packed calls that are cut", wire.Header{Type: wire.MsgInvoke, Flags: wire.FlagPacked}, calls[:len(calls)-1], 2, 1},
		{"packed values", wire.Header{Type: wire.MsgResult, Flags: wire.FlagPacked}, values, 1, 2},
		{"notice", wire.Header{Type: wire.MsgResult, Seq: noCall}, nil, 1, 0},
	} {
		m := wire.Message{Header: tt.header, Payload: tt.payload}
		if asks, answered := requests(&m), replies(&m); asks != tt.asks || answered != tt.answered {
			t.Errorf("%s: asks for %d answers and holds %d, want %d and %d", tt.name, asks, answered, tt.asks, tt.answered)
		}
	}
}
