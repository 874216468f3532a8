package wire

import (
	"bytes"
	"io"
	"net"
	"testing"
)

// socketPair returns the two ends of a connection over loopback.
func socketPair(t *testing.T) (near, far net.Conn) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	if near, err = net.Dial("tcp", ln.Addr().String()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { near.Close() })
	if far, err = ln.Accept(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { far.Close() })
	return near, far
}

// Push returns although the peer reads nothing, and counts exactly the bytes that arrive.
func TestPushDoesNotWait(t *testing.T) {
	t.Parallel()
	near, far := socketPair(t)
	w, part := New(near, 1), bytes.Repeat([]byte("0123456"), 10_000)
	var want []byte
	for n := w.Push(part); n > 0; n = w.Push(part) {
		want = append(want, part[:n]...)
	}
	near.Close()
	if got, err := io.ReadAll(far); err != nil || len(want) == 0 || !bytes.Equal(got, want) {
		t.Errorf("got %d bytes, %v, want the %d that were pushed", len(got), err, len(want))
	}
}

// When a layer such as TLS is put around the socket, nothing is written past it.
func TestPushRespectsLayers(t *testing.T) {
	t.Parallel()
	near, _ := socketPair(t)
	w := New(near, 1)
	before := w.Push([]byte("x"))
	w.Socket = struct{ net.Conn }{near}
	if after := w.Push([]byte("x")); before != 1 || after != 0 {
		t.Errorf("pushed %d bytes without the layer and %d with it, want 1 and 0", before, after)
	}
}

// A connection is polled among a few, such as those of a router or a group, and not among many.
func TestPollsAmongFew(t *testing.T) { // not parallel: the count of waits is that of the process
	for conns, want := range map[int]bool{1: true, fewWaits: true, fewWaits + 1: false} {
		pollers, got := make([]Poller, conns), false
		for range fewInRow + 1 {
			for i := range pollers {
				got = pollers[i].isAmongFew()
			}
		}
		if got != want {
			t.Errorf("%d connections wait in turn: polled: got %t, want %t", conns, got, want)
		}
	}
}
