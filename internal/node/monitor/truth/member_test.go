package truth

import (
	"context"
	"fmt"
	"sync/atomic"

	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

// member is a server under a supervisor, which starts it again whenever it ends.
type member struct {
	*service
	ip      string
	process atomic.Pointer[process] // the latest
}

type process struct {
	*shop
	shutDown func() // gracefully
}

func (m *member) supervise(ctx context.Context) {
	for port := pyroPort; ; {
		m.runOnce(ctx, fmt.Sprint(m.ip, ":", port))
		if !deadline.Sleep(ctx, m.restartDelay) {
			return
		}
		if m.newPorts {
			port++
		}
	}
}

// runOnce returns when the process has shut down or was killed.
func (m *member) runOnce(ctx context.Context, address string) {
	ctx, shutDown := context.WithCancel(ctx)
	defer shutDown()
	sockets := m.net.Start(m.ip)
	defer sockets.Kill()

	alive, end := context.WithCancel(context.Background())
	object := &shop{service: m.service, kill: func() {
		end()
		sockets.Kill()
	}}
	m.process.Store(&process{object, shutDown})
	go func() {
		defer end()
		err := m.serve(ctx, sockets, address, object)
		if err != nil && ctx.Err() == nil && alive.Err() == nil {
			m.t.Errorf("the member at %s has stopped: %v", address, err)
		}
	}()
	<-alive.Done()
}
