package cluster

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// heldLog takes entries, and each of them lands when the test says so.
type heldLog struct{ entries chan *heldEntry }

type heldEntry struct {
	commands int
	landed   chan error
}

func (l heldLog) ApplyLog(entry raft.Log, _ time.Duration) raft.ApplyFuture {
	commands, err := fsm.DecodeEntry(entry.Data)
	if err != nil {
		panic(err)
	}
	e := &heldEntry{len(commands), make(chan error, 1)}
	l.entries <- e
	return e
}

func (e *heldEntry) Error() error  { return <-e.landed }
func (e *heldEntry) Index() uint64 { return 0 }
func (e *heldEntry) Response() any { return applied{results: make([]fsm.Result, e.commands)} }

// next returns the entry that is proposed next; nil if there is none until something else happens.
func (l heldLog) next() *heldEntry {
	synctest.Wait()
	select {
	case e := <-l.entries:
		return e
	default:
		return nil
	}
}

// batching runs a batcher on a log, and has callers wait for commands.
func batching(t *testing.T, test func(t *testing.T, b *batcher, log heldLog, call func(n int))) {
	synctest.Test(t, func(t *testing.T) {
		log := heldLog{make(chan *heldEntry, 100)}
		b := newBatcher(nil, fsm.New().View, nil)
		b.raft = log
		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		wg.Go(func() { b.run(ctx) })
		test(t, b, log, func(n int) {
			for range n {
				wg.Go(func() {
					if _, err := b.apply(ctx, &fsm.Command{Kind: fsm.KindNoop}, 1); err != nil {
						t.Error(err)
					}
				})
			}
		})
		synctest.Wait()
		cancel()
		wg.Wait()
	})
}

// The second entry waits for as many commands as the first one has, or until that has completed.
func TestCrowdSharesEntries(t *testing.T) {
	t.Parallel()
	batching(t, func(t *testing.T, _ *batcher, log heldLog, call func(n int)) {
		expect := func(what string, e *heldEntry, want int) *heldEntry {
			t.Helper()
			if got := e; got == nil && want > 0 || got != nil && got.commands != want {
				t.Fatalf("%s: got %+v, want an entry with %d commands", what, got, want)
			}
			return e
		}
		call(1)
		one := expect("a lone caller", log.next(), 1)
		call(1)
		two := expect("another one", log.next(), 1)
		call(20)
		expect("two entries in flight", log.next(), 0)
		one.landed <- nil
		many := expect("after the first", log.next(), 20)
		two.landed <- nil
		call(5)
		expect("few commands after many", log.next(), 0)
		call(15)
		as := expect("as many commands", log.next(), 20)
		many.landed <- nil
		call(5)
		expect("few commands again", log.next(), 0)
		as.landed <- nil
		expect("nothing in flight", log.next(), 5).landed <- nil
	})
}

// A caller of begin goes on with wait if the command takes long, or fails.
func TestBeginThenWait(t *testing.T) {
	t.Parallel()
	broken := errors.New("disk broken")
	batching(t, func(t *testing.T, b *batcher, log heldLog, _ func(int)) {
		for _, test := range []struct {
			after time.Duration
			err   error
			done  bool
		}{{0, nil, true}, {time.Second, nil, false}, {0, broken, false}, {time.Second, broken, false}} {
			time.AfterFunc(test.after, func() { (<-log.entries).landed <- test.err })
			d := newPooledProposal().(*pooledProposal)
			d.commands[0].Kind = fsm.KindNoop
			_, done, p := b.begin(d, 1)
			if done != test.done {
				t.Errorf("after %v, %v: done: got %t", test.after, test.err, done)
			}
			if done {
				continue
			}
			if _, err := p.wait(t.Context()); !errors.Is(err, test.err) {
				t.Errorf("after %v: got %v, want %v", test.after, err, test.err)
			}
		}
	})
}

// A small command waits for one window of bulk commands, not for their queue.  Callers that give up
// leave the window as it was.
func TestSmallCommandPassesBulk(t *testing.T) {
	t.Parallel()
	batching(t, func(t *testing.T, b *batcher, log heldLog, call func(n int)) {
		ctx, cancel := context.WithCancel(t.Context())
		for range 10 {
			go b.apply(ctx, &fsm.Command{Kind: fsm.KindNoop}, maxEventsBytes)
		}
		first, second := log.next(), log.next()
		call(3)
		synctest.Wait()
		first.landed <- nil
		third := log.next()
		if third.commands != 3 {
			t.Errorf("third entry: got %d commands, want the 3 small ones", third.commands)
		}
		cancel()
		second.landed <- nil
		for e := third; e != nil; e = log.next() {
			e.landed <- nil
		}
		if !b.windows[bulkLane].tryAcquire(bulkWindowBytes) {
			t.Error("the window is not empty at the end")
		}
	})
}
