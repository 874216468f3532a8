package relay

import (
	"net"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
)

// A server may be silent for as long as a client without a pipe would wait for its oneway calls.
const (
	stallCheck     = 5 * time.Second
	maxStallChecks = 6
)

// stallWatch ends a write to a frozen server.  A pipe that is blocked in such a write would never
// notice that its client has left.  A server that is only busy sends keepalives.
type stallWatch struct {
	isWriting atomic.Bool
	progress  atomic.Uint64 // counts the finished writes to the server, and the reads from it
}

// start closes the socket if a write stalls before stop is called.
func (w *stallWatch) start(socket net.Conn) (stop func()) {
	stopped := make(chan struct{})
	go func() {
		var before uint64
		for stalls := 0; stalls < maxStallChecks; {
			select {
			case <-stopped:
				return
			case <-time.After(stallCheck):
			}
			acknowledged, _ := wire.Sending(socket)
			progress := w.progress.Load() + acknowledged
			stalls++
			if progress != before || !w.isWriting.Load() {
				before, stalls = progress, 0
			}
		}
		socket.Close()
	}()
	return func() { close(stopped) }
}
