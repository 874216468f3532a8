package simnet

import (
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// pair connects the hosts a and b.
func pair(t *testing.T, n *Network) (a, b net.Conn) {
	t.Helper()
	ln, err := n.Start("b").Listen(t.Context(), "b:0")
	if err != nil {
		t.Fatal(err)
	}
	if a, err = n.Start("a").Dial(t.Context(), "tcp", ln.Addr().String()); err != nil {
		t.Fatal(err)
	}
	if b, err = ln.Accept(); err != nil {
		t.Fatal(err)
	}
	return a, b
}

func TestWriteStopsAtTheWindow(t *testing.T) {
	for _, limits := range []Limits{{}, {Window: 10}, {Window: segmentBytes + 1, Rate: 100}} {
		synctest.Test(t, func(t *testing.T) {
			a, b := pair(t, NewLimited(0, 0, limits))
			a.SetWriteDeadline(time.Now().Add(time.Second))
			if n, err := a.Write(make([]byte, 3*segmentBytes)); n != limits.Window || !errors.Is(err, os.ErrDeadlineExceeded) {
				t.Errorf("%+v: wrote %d bytes, %v, want the window and a timeout", limits, n, err)
			}
			a.Close()
			if got, err := io.ReadAll(b); len(got) != limits.Window || err != nil {
				t.Errorf("%+v: read %d bytes, %v, want the window", limits, len(got), err)
			}
		})
	}
}

func TestCloseEndsBlockedWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := pair(t, NewUnbuffered())
		time.AfterFunc(time.Second, func() { b.Close() })
		if n, err := a.Write([]byte("x")); n != 0 || !errors.Is(err, syscall.EPIPE) {
			t.Errorf("got %d, %v, want 0, EPIPE", n, err)
		}
	})
}

func TestConnectionsShareBandwidth(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, began := NewLimited(0, 0, Limits{Window: 1 << 20}), time.Now()
		n.SetRate(Path{"a", "b"}, segmentBytes)
		send := func(segments int) (arrival func() time.Duration) {
			a, b := pair(t, n)
			data := make([]byte, segments*segmentBytes)
			a.Write(data)
			return func() time.Duration {
				io.ReadFull(b, data)
				return time.Since(began)
			}
		}
		large, small := send(9), send(1)
		if s, l := small(), large(); s != 2*time.Second || l != 10*time.Second {
			t.Errorf("the small write took %v and the large one %v, want 2s and 10s", s, l)
		}
		if got := n.Sent(Path{"a", "b"}); got != 10*segmentBytes {
			t.Errorf("sent %d bytes, want %d", got, 10*segmentBytes)
		}
	})
}
