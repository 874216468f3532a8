package frames

import (
	"context"
	"net"
	"slices"
	"testing"
	"time"
)

// Polling pauses after a few waits in vain, for twice as long each time, until one works.
func TestPollerPauses(t *testing.T) {
	t.Parallel()
	var polled []int
	wait, comes := 0, false
	p := poller{ask: func(time.Duration) bool { polled = append(polled, wait); return comes }}
	for ; wait < 22; wait++ {
		comes = wait == 14
		p.wait()
	}
	if want := []int{0, 1, 2, 3, 6, 7, 8, 9, 14, 15, 16, 17, 18, 21}; !slices.Equal(polled, want) {
		t.Errorf("polled the waits %v, want %v", polled, want)
	}
}

// wrapped is a connection as TLS has one.
type wrapped struct{ net.Conn }

func (w wrapped) NetConn() net.Conn { return w.Conn }

// Polling takes nothing from a socket, and ends with its time.
func TestLineInAHurry(t *testing.T) {
	t.Parallel()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	served := make(chan struct{})
	go func() {
		defer close(served)
		if conn, err := ln.Accept(); err == nil {
			defer conn.Close()
			Server{
				Handle: func(_ context.Context, f Frame) (byte, []byte) { return f.Kind + 1, f.Body },
				Quick:  func(byte) bool { return true }, Timeout: time.Minute, PollTime: time.Millisecond,
			}.Serve(t.Context(), conn)
		}
	}()
	conn, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	l := NewLine(t.Context(), wrapped{conn}, time.Millisecond)
	defer func() { l.Close(); <-served }()
	if (l.answer.ask == nil) != (asker(conn) == nil) {
		t.Error("the socket inside the connection is not polled")
	}
	for i := range byte(20) {
		if err := l.Send(i, []byte{i}, i%5 > 0); err != nil {
			t.Fatal(err)
		}
		if kind, body, err := l.Receive(time.Now().Add(time.Minute)); err != nil || kind != i+1 || !slices.Equal(body, []byte{i}) {
			t.Fatalf("answer %d: got %d, %v, %v", i, kind, body, err)
		}
	}
	if ask := l.answer.ask; ask != nil && ask(time.Millisecond) {
		t.Error("a poll without a question found something")
	}
}
