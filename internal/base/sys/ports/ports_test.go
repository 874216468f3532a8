package ports

import (
	"errors"
	"io"
	"net"
	"testing"
)

func TestReserve(t *testing.T) {
	port, reservation, err := Reserve(nil, 1, 100)
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range []int{port, port + 1, port + 100} {
		if err := CheckFree(nil, p); err != nil {
			t.Errorf("the owner cannot listen: %v", err)
		}
		if _, err := reserveAt(nil, p, []int{0}); err == nil {
			t.Errorf("port %d was reserved twice", p)
		}
	}
	if err := reservation.Close(); err != nil {
		t.Error(err)
	}
	for _, lock := range reservation.(locks) {
		if err := lock.Close(); !errors.Is(err, net.ErrClosed) {
			t.Errorf("a lock after Close: got %v, want net.ErrClosed", err)
		}
	}
}

func TestPortOfAnotherProgram(t *testing.T) {
	port, reservation, err := Reserve(nil)
	if err != nil {
		t.Fatal(err)
	}
	defer reservation.Close()
	ip := net.IPv4(127, 0, 0, 1)
	for network, listen := range map[string]func() (io.Closer, error){
		"tcp": func() (io.Closer, error) { return net.ListenTCP("tcp", &net.TCPAddr{IP: ip, Port: port}) },
		"udp": func() (io.Closer, error) { return net.ListenUDP("udp", &net.UDPAddr{IP: ip, Port: port}) },
	} {
		socket, err := listen()
		if err != nil {
			t.Fatal(err)
		}
		if CheckFree(nil, port) == nil {
			t.Errorf("a port with a %s socket counts as free", network)
		}
		socket.Close()
	}
}

func TestBadOffset(t *testing.T) {
	for _, offset := range []int{-1, count} {
		if _, _, err := Reserve(nil, offset); err == nil {
			t.Errorf("offset %d: got no error", offset)
		}
	}
}
