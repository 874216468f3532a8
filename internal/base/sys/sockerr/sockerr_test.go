package sockerr

import (
	"fmt"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"time"
)

// The errors come from real sockets, since "make test-windows" runs these tests too.

func listen(t *testing.T) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return l
}

func connect(t *testing.T) (client, server net.Conn) {
	t.Helper()
	l := listen(t)
	client, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	server, err = l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { server.Close() })
	return client, server
}

func TestRefused(t *testing.T) {
	// Nothing listens at the port of a client, and no other test is given that port meanwhile.
	client, _ := connect(t)
	if _, err := net.Dial("tcp", client.LocalAddr().String()); !IsRefused(err) || IsReset(err) {
		t.Errorf("dial: got %v, want a refusal", err)
	}
}

func TestReset(t *testing.T) {
	client, server := connect(t)
	server.Close()
	client.SetDeadline(time.Now().Add(time.Minute))
	// The first write succeeds, and the peer answers it with a reset.
	var err error
	for err == nil {
		_, err = client.Write([]byte{0})
	}
	if !IsReset(err) && !IsBrokenPipe(err) {
		t.Errorf("write: got %v, want a reset or a broken pipe", err)
	}
}

func TestAddrInUse(t *testing.T) {
	if _, err := net.Listen("tcp", listen(t).Addr().String()); !IsAddrInUse(err) {
		t.Errorf("second listener: got %v, want an address in use", err)
	}
}

func TestTimeout(t *testing.T) {
	for err, want := range map[error]bool{
		os.ErrDeadlineExceeded:                    true,
		fmt.Errorf("dial: %w", syscall.ETIMEDOUT): true,
		io.EOF: false,
		nil:    false,
	} {
		if got := IsTimeout(err); got != want {
			t.Errorf("IsTimeout(%v) = %v, want %v", err, got, want)
		}
	}
}
