//go:build linux || darwin

package socket_test

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/socket"
)

func pair(t *testing.T) (near, far *net.TCPConn) {
	t.Helper()
	ln, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	if near, err = net.DialTCP("tcp", nil, ln.Addr().(*net.TCPAddr)); err != nil {
		t.Fatal(err)
	}
	if far, err = ln.AcceptTCP(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { near.Close(); far.Close() })
	near.SetDeadline(time.Now().Add(time.Minute))
	return near, far
}

// No answer is missed, however fast it comes, and with or without a file descriptor.
func TestReadAfter(t *testing.T) {
	t.Parallel()
	for name, wrap := range map[string]func(net.Conn) net.Conn{
		"socket":  func(c net.Conn) net.Conn { return c },
		"wrapped": func(c net.Conn) net.Conn { return struct{ net.Conn }{c} },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			near, far := pair(t)
			go io.Copy(far, far)
			r, in := socket.NewReader(wrap(near)), make([]byte, 8)
			for i := range 5000 {
				if n, err := r.ReadAfter(func() { near.Write([]byte{byte(i)}) }, in); n != 1 || in[0] != byte(i) {
					t.Fatalf("answer %d: got %v, %v", i, in[:n], err)
				}
			}
		})
	}
}

// The errors are those of the connection's own Read, and the request is sent in spite of them.
func TestReadErrors(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name           string
		before, during func(near, far *net.TCPConn)
		want           error
	}{
		{"end", nil, func(_, far *net.TCPConn) { far.Close() }, io.EOF},
		{"reset", nil, func(_, far *net.TCPConn) { far.SetLinger(0); far.Close() }, syscall.ECONNRESET},
		{"deadline", nil, func(near, _ *net.TCPConn) { near.SetReadDeadline(time.Unix(1, 0)) }, os.ErrDeadlineExceeded},
		{"deadline before", func(near, _ *net.TCPConn) { near.SetReadDeadline(time.Unix(1, 0)) }, nil, os.ErrDeadlineExceeded},
		{"closed before", func(near, _ *net.TCPConn) { near.Close() }, nil, net.ErrClosed},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			near, far := pair(t)
			r, sent := socket.NewReader(near), 0
			if tt.before != nil {
				tt.before(near, far)
			}
			n, err := r.ReadAfter(func() {
				if sent++; tt.during != nil {
					tt.during(near, far)
				}
			}, make([]byte, 8))
			if n != 0 || !errors.Is(err, tt.want) || sent != 1 {
				t.Errorf("got %d bytes and %v after %d requests, want %v after one", n, err, sent, tt.want)
			}
		})
	}
}

// Push returns when the peer takes nothing, and says exactly what it has written.
func TestPushNeverWaits(t *testing.T) {
	t.Parallel()
	near, far := pair(t)
	w, part := socket.NewWriter(near), bytes.Repeat([]byte("0123456"), 10_000)
	var want []byte
	for n := w.Push(part); n > 0; n = w.Push(part) {
		want = append(want, part[:n]...)
	}
	near.Close()
	if got, err := io.ReadAll(socket.Wrap(far)); err != nil || len(want) == 0 || !bytes.Equal(got, want) {
		t.Errorf("got %d bytes and %v, want the %d that were pushed", len(got), err, len(want))
	}
}
