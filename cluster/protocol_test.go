package cluster

import (
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/transport"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/versions"
)

// peerOfVersion answers each hello as a node with another version of the protocol does.
func peerOfVersion(t *testing.T, version byte) (address string) {
	t.Helper()
	l := listenAt(t, "127.0.0.1:0")
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			if _, _, err := transport.ReadHandshake(conn); err == nil {
				conn.Write(append([]byte(transport.Magic), version, 0, 4, byte(transport.StatusVersion), 0, 0, 0))
			}
			conn.Close()
		}
	}()
	return l.Addr().String()
}

func TestPeerOfOtherProtocol(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		n := newCluster(t, 1)[0]
		for version, want := range map[byte]string{transport.ProtocolVersion - 1: versions.OlderProtocol, transport.ProtocolVersion + 1: versions.NewerProtocol} {
			address := peerOfVersion(t, version)
			var h Health
			h.ID, h.RaftAddress = "n-other", address
			if n.health.check(t.Context(), &h); h.Alive || h.Reason != want {
				t.Errorf("health of a peer of version %d: got alive %t, %q, want %q", version, h.Alive, h.Reason, want)
			}
			e := n.joinDiagnostics()
			e.watch = &leaderWatch{} // as if it had no leader
			if got := strings.Join(e.unreachableFor([]peer{{"", address}}), "; "); got != address+": "+want {
				t.Errorf("log about a peer of version %d: got %q, want %q", version, got, want)
			}
		}
	})
}
