package conductor

import (
	"context"
	"fmt"
	"sync"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/display"
)

// appender appends the calls in active mode to the log of one object.  Calls that arrive while a
// command is in flight share the next one (group commit), and so one disk write and one round trip.
type appender struct {
	ctx     context.Context // bounds the commands
	service *Service
	object  string

	mu      sync.Mutex // guards what follows
	next    *commit    // the commit that new records join; nil if nobody waits
	running bool
}

// commit is one Raft command with the records of several callers.
type commit struct {
	records []fsm.NewEvent
	bytes   int
	done    chan struct{}
	last    uint64 // number of the last record
	err     error
}

// append appends a record at most once, and returns its event number.  If ctx ends first, the
// record may still be committed.
func (a *appender) append(ctx context.Context, record []byte) (uint64, error) {
	a.mu.Lock()
	for a.next != nil && a.next.bytes+len(record) > maxRecordBytes { // rare: calls are small
		full := a.next
		a.mu.Unlock()
		select {
		case <-full.done:
		case <-ctx.Done():
			return 0, context.Cause(ctx)
		}
		a.mu.Lock()
	}
	if a.next == nil {
		a.next = &commit{done: make(chan struct{})}
	}
	mine := a.next
	place := uint64(len(mine.records))
	mine.records = append(mine.records, fsm.NewEvent{Data: record})
	mine.bytes += len(record)
	if !a.running {
		a.running = true
		a.service.late.Go(a.run)
	}
	a.mu.Unlock()
	select {
	case <-mine.done:
		return mine.last - uint64(len(mine.records)) + 1 + place, mine.err
	case <-ctx.Done():
		return 0, context.Cause(ctx)
	}
}

// run commits batches until no caller waits.
func (a *appender) run() {
	for {
		a.mu.Lock()
		c := a.next
		a.next, a.running = nil, c != nil
		a.mu.Unlock()
		if c == nil {
			return
		}
		c.last, c.err = a.service.appendAll(a.ctx, a.object, c.records)
		close(c.done)
	}
}

// append appends a record to the log of an object at most once, and returns its event number.
func (s *Service) append(ctx context.Context, object string, record []byte) (uint64, error) {
	return s.appendAll(ctx, object, []fsm.NewEvent{{Data: record}})
}

// appendAll appends records to the log of an object, and returns the number of the last one.  It
// retries for ten seconds if ctx has no deadline.
func (s *Service) appendAll(ctx context.Context, object string, records []fsm.NewEvent) (uint64, error) {
	r, err := s.cluster.Apply(ctx, fsm.Command{Kind: fsm.KindAppend, Name: topicOf(object), Events: records})
	if err != nil {
		return 0, err
	}
	switch r.Code {
	case fsm.OK:
		return r.Number, nil
	case fsm.UnknownTopic:
		return 0, unknownObject(object)
	case fsm.DiskFull:
		return 0, python.PyroError.New("the disk of node %s is full: %s takes no changes", s.fullNode(r), object)
	}
	return 0, fmt.Errorf("conductor: append to %s: code %d", object, r.Code)
}

// fullNode returns the display name of the node that made a command fail with fsm.DiskFull.
func (s *Service) fullNode(r fsm.Result) string {
	return display.NodeTitleByID(r.Text, s.cluster.LocalView().Nodes(), func(n fsm.Node) display.Node {
		return display.Node{ID: n.ID, Name: n.Name, PyroAddress: n.PyroAddress}
	})
}
