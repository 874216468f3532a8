package servertest

import (
	"math/rand/v2"
	"net"
	"strconv"
	"testing"
)

const host = "127.0.0.1"

// The ports lie below the ephemeral ranges of Linux, macOS and Windows, so no outgoing connection
// takes the port of a node that is stopped.
const (
	firstPort = 10000
	portCount = 10000
)

func address(port int) string { return net.JoinHostPort(host, strconv.Itoa(port)) }

// reservePort returns a free TCP port that stays reserved until the test ends, even while nothing
// listens on it.  The reservation is a UDP socket with the same number, which excludes the clusters
// of other tests in this and in other processes.
func reservePort(t testing.TB) int {
	t.Helper()
	var err error
	for range 1000 {
		port := firstPort + rand.IntN(portCount)
		var lock net.PacketConn
		if lock, err = net.ListenPacket("udp", address(port)); err != nil {
			continue
		}
		var probe net.Listener
		if probe, err = net.Listen("tcp", address(port)); err != nil {
			lock.Close()
			continue
		}
		probe.Close()
		t.Cleanup(func() { lock.Close() })
		return port
	}
	t.Fatalf("servertest: no free port: %v", err)
	return 0
}
