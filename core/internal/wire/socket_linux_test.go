package wire

import (
	"bytes"
	"io"
	"net"
	"syscall"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/socket"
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
		pollers, got := make([]poller, conns), false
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

func lowWater(t *testing.T, nc net.Conn) (bytes int) {
	t.Helper()
	var err error
	failed := socket.Raw(nc).Control(func(fd uintptr) {
		bytes, err = syscall.GetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_RCVLOWAT)
	})
	if failed != nil || err != nil {
		t.Fatal(failed, err)
	}
	return bytes
}

// A socket is muted while polling works.  It is an ordinary one again before anything waits for it,
// since a small message would never end that wait.
func TestPollingMutes(t *testing.T) { // not parallel: the count of waits is that of the process
	for name, read := range map[string]func(in *Buffer){
		"peek":              func(in *Buffer) { in.Peek(1) },
		"large read":        func(in *Buffer) { in.Read(make([]byte, MaxReadBuffer)) },
		"after a take-over": func(in *Buffer) { in.Split().Peek(1) },
		"handed back":       (*Buffer).EndPolling,
	} {
		near, far := socketPair(t)
		in := NewBuffer(near)
		in.PollTime = time.Minute
		in.Poll() // the first wait is never polled
		for range muteAfter + 1 {
			far.Write([]byte("x"))
			if in.Poll(); in.Buffered() != 1 {
				t.Fatalf("%s: polled %d bytes, want 1", name, in.Buffered())
			}
			in.Discard(1)
		}
		polled := lowWater(t, near)
		far.Close()
		read(in)
		if after := lowWater(t, near); polled != mutedBytes || after != 1 {
			t.Errorf("%s: low-water mark %d while polled and %d afterwards, want %d and 1", name, polled, after, mutedBytes)
		}
	}
}

// Polling goes on after a few waits in vain.  After more it pauses, for twice as long each time.
func TestPollingGivesUp(t *testing.T) { // not parallel, as above
	near, _ := socketPair(t)
	p := newPoller(near)
	p.isAmongFew() // the first wait is never polled
	wait := func() {
		if p.isDue() {
			p.wait(make([]byte, 1), time.Microsecond)
		}
	}
	for _, pause := range []int{2, 4, 8} {
		for i := range slowInRow {
			if p.skip != 0 {
				t.Fatalf("a pause of %d waits after %d in vain, want none", p.skip, i)
			}
			wait()
		}
		if p.skip != pause || p.muted {
			t.Fatalf("a pause of %d waits, muted: %t; want %d, false", p.skip, p.muted, pause)
		}
		for range pause {
			wait()
		}
	}
}

// Small messages whose acknowledgements are delayed are not taken for a large one on its way.
func TestSendingCountsBytes(t *testing.T) {
	t.Parallel()
	client, _ := socketPair(t)
	for sent := 1; sent <= 200; sent++ {
		if _, err := client.Write([]byte{0}); err != nil {
			t.Fatal(err)
		}
		if _, left := Sending(client); left > sent {
			t.Fatalf("%d bytes are still to come, of %d that were sent", left, sent)
		}
	}
}
