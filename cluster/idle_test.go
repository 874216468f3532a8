package cluster

import (
	"io"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/transport"
)

// A peer that hangs in the midst of a request loses its connection.
func TestStalledRequestEndsConnection(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		kind  transport.ConnKind
		start []byte
	}{
		"raft":    {transport.KindRaft, []byte{2}}, // the type of InstallSnapshot
		"request": {transport.KindRequest, []byte{0, 0}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			simulate(t, func(t *testing.T) {
				nodes := newCluster(t, 2)
				conn, _, err := nodes[0].port.Connect(t.Context(), test.kind, nodes[1].Address(), nodes[1].ID())
				if err != nil {
					t.Fatal(err)
				}
				defer conn.Close()
				conn.SetDeadline(time.Now().Add(limit))
				if _, err := conn.Write(test.start); err != nil {
					t.Fatal(err)
				}
				if _, err := conn.Read(make([]byte, 1)); err != io.EOF {
					t.Errorf("got %v, want the end of the connection", err)
				}
			})
		})
	}
}
