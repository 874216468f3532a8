package once

import (
	"context"
	"encoding/binary"
	"testing"
	"time"
)

// TestForget: sessions go that nobody has used for an hour, and the oldest ones when there are too
// many bytes.
func TestForget(t *testing.T) {
	t.Parallel()
	var m Memory
	now := time.Now()
	begin := func(session byte) (*result, bool) {
		t.Helper()
		r, isNew, err := m.begin(Number{Session: [16]byte{session}, Sequence: 1}, now)
		if err != nil {
			t.Fatal(err)
		}
		return r, isNew
	}
	for i := range byte(10) {
		begin(i)
	}
	now = now.Add(idle)
	begin(100)
	if len(m.sessions) != 1 || m.order.Len() != 1 {
		t.Errorf("got %d sessions, want the last one", len(m.sessions))
	}
	for i := range byte(5) {
		r, _ := begin(i)
		r.value = make([]byte, maxBytes/4)
		m.count(Number{Session: [16]byte{i}, Sequence: 1}, r)
	}
	if m.bytes != maxBytes {
		t.Errorf("got %d bytes, want %d", m.bytes, maxBytes)
	}
	if _, isNew := begin(4); isNew {
		t.Error("the latest session was forgotten")
	}
	if _, isNew := begin(0); !isNew {
		t.Error("the oldest session was not forgotten")
	}
}

func annotation(sequence, floor uint64) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(make([]byte, 16), sequence), floor)
}

// TestFull: a session alone does not exceed the bound by more than a result.
func TestFull(t *testing.T) {
	t.Parallel()
	var m Memory
	for sequence := uint64(1); sequence < 5; sequence++ {
		_, err := m.Run(t.Context(), annotation(sequence, 0), func(context.Context) (any, error) { return make([]byte, maxBytes/2), nil })
		if want := sequence < 3; (err == nil) != want {
			t.Errorf("call %d: got %v, want an error: %t", sequence, err, !want)
		}
	}
	if _, err := m.Run(t.Context(), annotation(5, 5), func(context.Context) (any, error) { return 1, nil }); err != nil || m.bytes > 10 {
		t.Errorf("after the agent has saved its state: got %v, and %d bytes", err, m.bytes)
	}
}
