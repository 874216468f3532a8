package listener

import (
	"errors"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"go.uber.org/goleak"

	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testport"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// hasIPv6 reports whether this machine has ::1.
func hasIPv6() bool {
	l, err := net.Listen("tcp", "[::1]:0")
	if err == nil {
		l.Close()
	}
	return err == nil
}

// TestLocalhost: a client that takes localhost for ::1 reaches the listener, and so does one that
// takes it for 127.0.0.1.
func TestLocalhost(t *testing.T) {
	t.Parallel()
	l, err := TCP(t.Context(), "localhost:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	hosts := []string{"127.0.0.1"}
	if hasIPv6() {
		hosts = append(hosts, "::1")
	}
	_, port, err := net.SplitHostPort(l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	for _, host := range hosts {
		client, err := net.Dial("tcp", net.JoinHostPort(host, port))
		if err != nil {
			t.Fatalf("a client at %s: %v", host, err)
		}
		defer client.Close()
		server, err := l.Accept()
		if err != nil {
			t.Fatalf("accept from %s: %v", host, err)
		}
		defer server.Close()
		if got, want := server.RemoteAddr().String(), client.LocalAddr().String(); got != want {
			t.Errorf("accepted %s, want %s", got, want)
		}
	}
	if err := l.Close(); err != nil {
		t.Errorf("close: %v", err)
	}
	if c, err := l.Accept(); !errors.Is(err, net.ErrClosed) {
		t.Errorf("accept after close: got %v, %v, want net.ErrClosed", c, err)
	}
}

// TestPortInUse: a program at one address of the name would get a part of the clients.
func TestPortInUse(t *testing.T) {
	t.Parallel()
	if !hasIPv6() {
		t.Log("this machine has no ::1: localhost is one address")
		return
	}
	port := strconv.Itoa(testport.Reserve(t))
	other, err := net.Listen("tcp", "[::1]:"+port)
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	if l, err := TCP(t.Context(), "localhost:"+port); !errors.Is(err, syscall.EADDRINUSE) {
		t.Errorf("got %v, %v, want EADDRINUSE", l, err)
	}
	free, err := net.Listen("tcp", "127.0.0.1:"+port)
	if err != nil {
		t.Fatalf("the other address is not free again: %v", err)
	}
	free.Close()
}

// TestElsewhere: addresses of other machines are left out, unless there is no other.
func TestElsewhere(t *testing.T) {
	t.Parallel()
	here, elsewhere := netip.MustParseAddr("127.0.0.1"), netip.MustParseAddr("192.0.2.1")
	l, err := all(t.Context(), []netip.Addr{elsewhere, here}, "0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if got := l.Addr().String(); !strings.HasPrefix(got, "127.0.0.1:") {
		t.Errorf("listens at %s, want 127.0.0.1", got)
	}
	if l, err := all(t.Context(), []netip.Addr{elsewhere}, "0"); !errors.Is(err, syscall.EADDRNOTAVAIL) {
		t.Errorf("nothing here: got %v, %v, want EADDRNOTAVAIL", l, err)
	}
}

func TestOnlyHere(t *testing.T) {
	t.Parallel()
	for host, want := range map[string]bool{"localhost": true, "127.0.0.1": false, "192.0.2.1": false, "": false, "no-such-host.invalid": false} {
		if address, got := OnlyHere(t.Context(), host); got != want || got != (address != "") {
			t.Errorf("OnlyHere(%q) = %q, %v, want %v", host, address, got, want)
		}
	}
}
