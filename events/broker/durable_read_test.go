package broker

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// slowReads is a cluster whose first read waits until begin is closed, and finds first.
type slowReads struct {
	Cluster
	begin chan struct{}
	first []fsm.Event
	reads atomic.Int32
}

var oneEvent = []fsm.Event{{Number: 1, Data: []byte("x")}}

func (c *slowReads) ReadEvents(context.Context, string, uint64, int) ([]fsm.Event, error) {
	if c.reads.Add(1) > 1 {
		return oneEvent, nil
	}
	<-c.begin
	return c.first, nil
}

// Readers share a read that is under way.  If that began before the event came, they read again.
func TestReadShared(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		first []fsm.Event
		reads int32
	}{{oneEvent, 1}, {nil, 4}} {
		synctest.Test(t, func(t *testing.T) {
			c := &slowReads{begin: make(chan struct{}), first: tt.first}
			d := &durable{host: &host{cluster: c}}
			var readers sync.WaitGroup
			for i := range 4 {
				readers.Go(func() {
					encoded, err := d.readShared(t.Context(), readRequest{topic: "t", from: 1, maxBytes: protocol.MaxReplyBytes})
					if err != nil || i > 0 && len(encoded) == 0 {
						t.Errorf("reader %d: got %q, %v, want the event", i, encoded, err)
					}
				})
				synctest.Wait()
			}
			close(c.begin)
			readers.Wait()
			if got := c.reads.Load(); got != tt.reads {
				t.Errorf("the first read found %d events: got %d reads, want %d", len(tt.first), got, tt.reads)
			}
		})
	}
}
