// Package testport reserves loopback ports until a test ends.
//
// Port 0 is enough for a server that outlives its clients.  Once it is closed, any other test may get
// its port: a test that listens there again, or expects a refusal, needs a port from here.
package testport

import (
	"strconv"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/ports"
)

// Reserve returns a port P of localhost, for TCP and UDP.  It also reserves P+o for each offset o.
func Reserve(t testing.TB, offsets ...int) int {
	t.Helper()
	port, reservation, err := ports.Reserve(nil, offsets...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { reservation.Close() })
	return port
}

// Address returns 127.0.0.1 with a reserved port.  It refuses connections unless the test listens there.
func Address(t testing.TB) string {
	t.Helper()
	return "127.0.0.1:" + strconv.Itoa(Reserve(t))
}
