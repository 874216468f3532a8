package broker

import (
	"bytes"
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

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

func (*slowReads) LocalView() *fsm.View { return fsm.New().View() }

func (c *slowReads) ReadEvents(context.Context, string, uint64, int) ([]fsm.Event, error) {
	if c.reads.Add(1) > 1 {
		return oneEvent, nil
	}
	<-c.begin
	return c.first, nil
}

// countedReads is a cluster that counts the reads of files.
type countedReads struct {
	state *fsm.State
	files memory
	Cluster
	reads int
}

func (c *countedReads) LocalView() *fsm.View { return c.state.View() }

func (c *countedReads) ReadEvents(_ context.Context, topic string, from uint64, maxBytes int) ([]fsm.Event, error) {
	c.reads++
	return c.files.read(c.state.View(), topic, from, maxBytes)
}

// A large reply serves later readers for as long as a read would give the same.
func TestRecentReplies(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := &countedReads{state: fsm.New()}
		c.state.Store(c.files.write)
		d := &durable{host: &host{cluster: c}}
		create := fsm.Command{Kind: fsm.KindPutTopic, Name: "t"}
		add := func(fill string) fsm.Command {
			return fsm.Command{Kind: fsm.KindAppend, Name: "t", Events: []fsm.NewEvent{{Data: bytes.Repeat([]byte(fill), 100<<10)}}}
		}
		for i, step := range []struct {
			name     string
			commands []fsm.Command
			pause    time.Duration
			want     string // the first byte of each event
			reads    int
		}{
			{"first", []fsm.Command{{Kind: fsm.KindSetFormat, Format: fsm.Format}, create, add("a")}, 0, "a", 1},
			{"again", nil, 0, "a", 0},
			{"created anew", []fsm.Command{{Kind: fsm.KindRemoveTopics, Names: []string{"t"}}, create, add("b")}, 0, "b", 1},
			{"room for a new event", []fsm.Command{add("c")}, 0, "bc", 1},
			{"no room for a new event", []fsm.Command{add("d")}, 0, "bc", 0},
			{"expired", nil, time.Minute, "bc", 1},
			{"purged", []fsm.Command{{Kind: fsm.KindPurge, Name: "t", Number: 2}}, 0, "cd", 1},
		} {
			for j, command := range step.commands {
				entry, err := fsm.EncodeEntry([]fsm.Command{command})
				if err == nil {
					_, err = c.state.Apply(uint64(10*i+j+1), entry)
				}
				if err != nil {
					t.Fatal(err)
				}
			}
			time.Sleep(step.pause)
			c.reads = 0
			encoded, err := d.readShared(t.Context(), readRequest{topic: "t", from: 1, maxBytes: 150 << 10})
			got := ""
			for len(encoded) > 0 && err == nil {
				var e fsm.Event
				var n int
				if e, n, err = fsm.ParseEvent(encoded); err == nil {
					got, encoded = got+string(e.Data[:1]), encoded[n:]
				}
			}
			if got != step.want || c.reads != step.reads || err != nil {
				t.Errorf("%s: got %q with %d reads, %v, want %q with %d", step.name, got, c.reads, err, step.want, step.reads)
			}
		}
	})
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
