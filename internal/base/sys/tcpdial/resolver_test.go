package tcpdial

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"time"
)

const serverFailure, nameError = 2, 3 // response codes of DNS

// answerDNS denies a query for IPv6 addresses at once, and answers any other a little later with a code.
func answerDNS(conn net.Conn, code byte) {
	defer conn.Close()
	message := make([]byte, 2)
	if _, err := io.ReadFull(conn, message); err != nil {
		return
	}
	message = append(message, make([]byte, binary.BigEndian.Uint16(message))...)
	if _, err := io.ReadFull(conn, message[2:]); err != nil {
		return
	}
	endOfName := 14
	for message[endOfName] != 0 {
		endOfName += 1 + int(message[endOfName])
	}
	if isForIPv6 := message[endOfName+2] == 28; isForIPv6 {
		code = nameError
	} else {
		time.Sleep(10 * time.Millisecond)
	}
	message[4], message[5] = 0x81, 0x80|code
	conn.Write(message)
}

// A failure in a search domain hides behind a denial in the same way.  "make test-proxy" has that case, because
// only the system's file can set the domains.
func TestDenialDoesNotHideFailureOfDNS(t *testing.T) {
	system := net.DefaultResolver
	defer func() { net.DefaultResolver = system }()
	for _, code := range []byte{serverFailure, nameError} {
		net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
			client, server := net.Pipe()
			go answerDNS(server, code)
			return client, nil
		}}
		for name, dial := range map[string]Func{"Rotation": new(Rotation).Host, "Sequential": Sequential} {
			_, err := dial(t.Context(), "tcp", "shop.test.:7000")
			if lookup, ok := errors.AsType[*net.DNSError](err); !ok || lookup.IsNotFound != (code == nameError) {
				t.Errorf("%s with response code %d: got %v", name, code, err)
			}
		}
	}
}

func TestLackOfPortsIsNoLackOfAddress(t *testing.T) {
	peer := &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 7000}
	if LacksSourceAddress(&net.OpError{Op: "dial", Addr: peer, Err: os.NewSyscallError("connect", syscall.EADDRNOTAVAIL)}) {
		t.Error("the machine is said to have no address from which to reach itself")
	}
}
