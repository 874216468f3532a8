package failover

import (
	"context"
	"net"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// The deadline may cut off the last attempt before that has learned anything.
func TestErrorKeepsTheCauseBeforeTheDeadline(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var dials atomic.Int64
		dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
			if dials.Add(1) == 1 {
				return nil, syscall.ECONNREFUSED
			}
			<-ctx.Done()
			return nil, ctx.Err()
		}
		p := New("g", Static(python.URI{Protocol: "PYRO", Object: "o", Host: "h", Port: 1}), Options{SilenceTimeout: time.Hour, Proxy: core.ProxyOptions{Dial: dial}})
		defer p.Close()
		ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
		defer cancel()
		if err := p.Call(ctx, "m", nil); dials.Load() < 2 || err == nil || !strings.Contains(err.Error(), syscall.ECONNREFUSED.Error()) {
			t.Errorf("got %v after %d dials, want the refusal", err, dials.Load())
		}
	})
}
