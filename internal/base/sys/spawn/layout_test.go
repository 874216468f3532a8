package spawn

import (
	"net"
	"testing"
	"time"
)

func TestLookupReachesTheOnlyLivingNode(t *testing.T) {
	// This is not parallel, since a child of another test could hold a probed port until its exec.
	for name, lay := range map[string]func(int) (layout, error){"loopback": onLoopback, "one address": onOneAddress} {
		t.Run(name, func(t *testing.T) {
			l, err := lay(3)
			if err != nil {
				t.Fatal(err)
			}
			defer l.release()
			node := listenUDP(t, l.nodes[2].address(udpOffset))
			client := listenUDP(t, "127.0.0.1:0")

			for _, host := range l.lookupHosts {
				client.WriteTo([]byte("question"), &net.UDPAddr{IP: net.ParseIP(host), Port: l.lookupPort})
			}
			asker := receive(t, node, "question")
			node.WriteTo([]byte("answer"), asker)
			receive(t, client, "answer")
		})
	}
}

func listenUDP(t *testing.T, address string) net.PacketConn {
	t.Helper()
	conn, err := net.ListenPacket("udp", address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	conn.SetDeadline(time.Now().Add(time.Minute))
	return conn
}

func receive(t *testing.T, conn net.PacketConn, want string) (from net.Addr) {
	t.Helper()
	datagram := make([]byte, 100)
	n, from, err := conn.ReadFrom(datagram)
	if err != nil || string(datagram[:n]) != want {
		t.Fatalf("got %q, %v, want %q", datagram[:n], err, want)
	}
	return from
}
