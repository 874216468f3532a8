package events

import (
	"context"
	"errors"
	"fmt"
	"io"
	"reflect"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events/internal/fakenet"
	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// published are the calls that event servers took, as "first:messages".
type published struct {
	mu    sync.Mutex // guards what follows
	calls []string
	busy  bool
}

// take notes a call. Calls come one at a time: that of a second one is noted as a mistake.
func (p *published) take(first int64, events []protocol.Submission) (done func()) {
	call := fmt.Sprint(first) + ":"
	for _, e := range events {
		s, _ := python.SerializerByID(e.Serializer)
		v, err := s.ParseValue(e.Payload)
		if err != nil {
			v = err
		}
		call += fmt.Sprintf(" %v", v)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.busy {
		call += ", while another call is under way"
	}
	p.busy = true
	p.calls = append(p.calls, call)
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.busy = false
	}
}

func (p *published) want(t *testing.T, want ...string) {
	t.Helper()
	p.mu.Lock()
	defer p.mu.Unlock()
	if !reflect.DeepEqual(p.calls, want) {
		t.Errorf("calls: got %q\nwant %q", p.calls, want)
	}
}

// gated is an event server that answers when it is told to.
func gated(p *published) (m fakeMethods, answer chan error) {
	answer = make(chan error)
	return fakeMethods{publish: func(ctx context.Context, first int64, events []protocol.Submission) error {
		defer p.take(first, events)()
		select {
		case err := <-answer:
			return err
		case <-ctx.Done():
			return ctx.Err()
		}
	}}, answer
}

func taking(p *published) fakeMethods {
	return fakeMethods{publish: func(_ context.Context, first int64, events []protocol.Submission) error {
		p.take(first, events)()
		return nil
	}}
}

// async runs f and returns where its error comes.
func async(f func() error) <-chan error {
	result := make(chan error, 1)
	go func() { result <- f() }()
	return result
}

func mustPublishAsync(t *testing.T, c *Client, messages ...any) {
	t.Helper()
	for _, m := range messages {
		if err := c.PublishAsync(t.Context(), "t", m); err != nil {
			t.Fatal(err)
		}
	}
}

// checkOutcome wants an error of that outcome that is, or wraps, another one unless that is nil.
func checkOutcome(t *testing.T, what string, err error, outcome core.CallOutcome, is error) {
	t.Helper()
	if core.OutcomeOf(err) != outcome || is != nil && !errors.Is(err, is) || strings.Contains(fmt.Sprint(err), "\n") {
		t.Errorf("%s: got %v (%v), want %v in one line, and that it is %v", what, err, core.OutcomeOf(err), outcome, is)
	}
}

// What comes while a call is under way goes into the next one, up to its bounds.
func TestPublishGathers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFakeNet(t)
		var sizes, firsts []int64
		gate := make(chan struct{})
		f.serve("a:9090", fakeMethods{publish: func(_ context.Context, first int64, events []protocol.Submission) error {
			<-gate
			sizes, firsts = append(sizes, int64(len(events))), append(firsts, first)
			return nil
		}})
		c := f.client("a")
		mustPublishAsync(t, c, 0)
		synctest.Wait()
		const n = 2500
		for i := range n {
			mustPublishAsync(t, c, i)
		}
		flushed := async(func() error { return c.Flush(t.Context()) })
		close(gate)
		if err := <-flushed; err != nil {
			t.Fatal(err)
		}
		if want := []int64{1, 1000, 1000, 500}; !reflect.DeepEqual(sizes, want) {
			t.Errorf("events of the calls: got %d, want %d", sizes, want)
		}
		if want := []int64{1, 2, 1002, 2002}; !reflect.DeepEqual(firsts, want) {
			t.Errorf("first numbers of the calls: got %d, want %d", firsts, want)
		}
	})
}

// A publisher that is ahead of its node waits, so that what it has not sent stays bounded.
func TestPublishBuffer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFakeNet(t)
		var p published
		m, answer := gated(&p)
		f.serve("a:9090", m)
		c := f.client("a")
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		sent, err := 0, error(nil)
		for message := make([]byte, 1000); err == nil; sent++ {
			err = c.PublishAsync(ctx, "t", message)
		}
		checkOutcome(t, "no room", err, core.CallNotExecuted, context.DeadlineExceeded)
		if bytes, least := sent*1000, (maxWaitingBatches-1)*protocol.BatchBytes; bytes < least || bytes > 2*least {
			t.Errorf("%d bytes were taken, want %d to %d", bytes, least, 2*least)
		}
		published := async(func() error { return c.PublishAsync(t.Context(), "t", 1) })
		answer <- nil
		if err := <-published; err != nil {
			t.Errorf("when there is room again: got %v", err)
		}
	})
}

// Who gives up takes the event back, unless it may have been sent.
func TestPublishGivesUp(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFakeNet(t)
		var p published
		m, answer := gated(&p)
		f.serve("a:9090", m)
		c := f.client("a")
		short, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		sent := async(func() error { return c.Publish(short, "t", "sent") })
		synctest.Wait()
		var waiting []<-chan error
		for _, message := range []string{"x", "stays", "y", "z", "stays, too", "ä"} {
			ctx := short
			if strings.HasPrefix(message, "stays") {
				ctx = t.Context()
			}
			waiting = append(waiting, async(func() error { return c.Publish(ctx, "t", message) }))
			synctest.Wait()
		}
		checkOutcome(t, "sent", <-sent, core.CallUnknown, context.DeadlineExceeded)
		for _, i := range []int{0, 2, 3, 5} {
			checkOutcome(t, "waiting", <-waiting[i], core.CallNotExecuted, context.DeadlineExceeded)
		}
		answer <- nil
		answer <- nil
		for _, i := range []int{1, 4} {
			if err := <-waiting[i]; err != nil {
				t.Errorf("the one that stays: got %v", err)
			}
		}
		p.want(t, "1: sent", "2: stays stays, too")
	})
}

// When all of a batch gave up, nothing is sent; neither is it after a message that cannot be.
func TestPublishNothing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFakeNet(t)
		var p published
		m, answer := gated(&p)
		f.serve("a:9090", m)
		c := f.client("a")
		mustPublishAsync(t, c, "first")
		synctest.Wait()
		checkOutcome(t, "a channel", c.PublishAsync(t.Context(), "t", make(chan int)), core.CallNotExecuted, nil)
		answer <- nil
		mustPublishAsync(t, c, "second")
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		checkOutcome(t, "given up", c.Publish(ctx, "t", "x"), core.CallNotExecuted, context.DeadlineExceeded)
		answer <- nil
		synctest.Wait()
		mustPublishAsync(t, c, "third")
		answer <- nil
		if err := c.Flush(t.Context()); err != nil {
			t.Error(err)
		}
		p.want(t, "1: first", "2: second", "4: third")
	})
}

// What a node surely did not publish goes to the next one, once.
func TestPublishGoesOn(t *testing.T) {
	t.Parallel()
	refuses := fakeMethods{publish: func(context.Context, int64, []protocol.Submission) error { return errNotRunning() }}
	for _, row := range []struct {
		name  string
		nodes []string // a takes events
		serve func(f *fakeNet)
	}{
		{"nobody listens", []string{"a", "b"}, func(*fakeNet) {}},
		{"it stops", []string{"b", "a"}, func(f *fakeNet) { f.serve("b:9090", refuses) }},
		{"both", []string{"b", "c:1", "a"}, func(f *fakeNet) { f.serve("b:9090", refuses) }},
	} {
		t.Run(row.name, func(t *testing.T) {
			t.Parallel()
			for range 10 { // it starts anywhere
				synctest.Test(t, func(t *testing.T) {
					f := newFakeNet(t)
					var p published
					f.serve("a:9090", taking(&p))
					row.serve(f)
					c := f.client(row.nodes...)
					for _, m := range []string{"x", "y"} {
						if err := c.Publish(t.Context(), "t", m); err != nil {
							t.Fatal(err)
						}
					}
					p.want(t, "1: x", "2: y")
				})
			}
		})
	}
}

// What may have been published is not sent again, and what comes after goes elsewhere.
func TestPublishUnknown(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFakeNet(t)
		var p published
		nodes := map[string]*fakenet.Node{}
		for _, address := range []string{"a:9090", "b:9090"} {
			nodes[address] = f.serve(address, fakeMethods{publish: func(ctx context.Context, first int64, events []protocol.Submission) error {
				p.take(first, events)()
				if first == 1 {
					nodes[address].Cut() // before the answer
					<-ctx.Done()
				}
				return nil
			}})
		}
		c := f.client("a", "b")
		checkOutcome(t, "cut off", c.Publish(t.Context(), "t", "x"), core.CallUnknown, io.EOF)
		if err := c.Publish(t.Context(), "t", "y"); err != nil {
			t.Error(err)
		}
		p.want(t, "1: x", "2: y")
		checkOutcome(t, "Flush", c.Flush(t.Context()), core.CallUnknown, io.EOF)
		if err := c.Flush(t.Context()); err != nil {
			t.Errorf("second Flush: got %v, want it to tell an error once", err)
		}
	})
}

// What a node refuses is refused by all.
func TestPublishRefused(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFakeNet(t)
		var p published
		for _, address := range []string{"a:9090", "b:9090"} {
			f.serve(address, fakeMethods{publish: func(_ context.Context, first int64, events []protocol.Submission) error {
				p.take(first, events)()
				return python.ValueError.New("no")
			}})
		}
		c := f.client("a", "b")
		checkOutcome(t, "refused", c.Publish(t.Context(), "t", "x"), core.CallException, python.ValueError)
		p.want(t, "1: x")
	})
}

// While no node takes events they wait, for half a minute or until who published gives up: then no
// node gets them.
func TestPublishWithoutNodes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFakeNet(t)
		c := f.client("a", "b")
		start := time.Now()
		err := c.Publish(t.Context(), "t", "x")
		if took := time.Since(start); core.OutcomeOf(err) != core.CallNotExecuted || took < publishRetryTimeout || took > publishRetryTimeout+2*maxBackoff {
			t.Errorf("got %v (%v) after %v, want an error after %v", err, core.OutcomeOf(err), took, publishRetryTimeout)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		err = c.Publish(ctx, "t", "y")
		checkOutcome(t, "given up", err, core.CallNotExecuted, context.DeadlineExceeded)
		if !strings.Contains(fmt.Sprint(err), "connection refused") {
			t.Errorf("got %v, want it to tell why", err)
		}
		waiting := async(func() error { return c.Publish(t.Context(), "t", "z") })
		synctest.Wait()
		var p published
		f.serve("b:9090", taking(&p))
		if err := <-waiting; err != nil {
			t.Error(err)
		}
		p.want(t, "3: z")
	})
}

func TestPublishRetryTimeout(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFakeNet(t)
		clientWith := func(timeout time.Duration) *Client {
			c, err := NewClient([]string{"a"}, ClientOptions{Proxy: core.ProxyOptions{Dial: f.Dial}, PublishRetryTimeout: timeout})
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { c.Close() })
			return c
		}
		limited, unlimited := clientWith(time.Minute), clientWith(-1)
		mustPublishAsync(t, limited, "given up")
		mustPublishAsync(t, unlimited, "first")
		time.Sleep(2 * time.Minute)
		mustPublishAsync(t, unlimited, "second")

		var p published
		f.serve("a:9090", taking(&p))
		checkOutcome(t, "with a limit", limited.Flush(t.Context()), core.CallNotExecuted, context.DeadlineExceeded)
		if err := unlimited.Flush(t.Context()); err != nil {
			t.Error(err)
		}
		p.want(t, "1: first", "2: second")
	})
}

// Close tells what may have been published from what was not.
func TestCloseWhilePublishing(t *testing.T) {
	t.Parallel()
	for range 20 {
		synctest.Test(t, func(t *testing.T) {
			f := newFakeNet(t)
			var p published
			m, _ := gated(&p)
			f.serve("a:9090", m)
			c := f.client("a")
			var results []<-chan error
			for _, m := range []string{"sent", "waiting"} {
				results = append(results, async(func() error { return c.Publish(t.Context(), "t", m) }))
				synctest.Wait()
			}
			for range protocol.MaxPublishEvents * (maxWaitingBatches + 1) {
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				if c.PublishAsync(ctx, "t", "filled up") != nil {
					cancel()
					break
				}
				cancel()
			}
			blocked := async(func() error { return c.PublishAsync(t.Context(), "t", "no room") })
			flushed := async(func() error { return c.Flush(t.Context()) })
			synctest.Wait()
			c.Close()
			checkOutcome(t, "sent", <-results[0], core.CallUnknown, core.ErrClosed)
			checkOutcome(t, "waiting", <-results[1], core.CallNotExecuted, core.ErrClosed)
			checkOutcome(t, "no room", <-blocked, core.CallNotExecuted, core.ErrClosed)
			checkOutcome(t, "Flush", <-flushed, core.CallUnknown, core.ErrClosed)
			checkOutcome(t, "after Close", c.Publish(t.Context(), "t", "x"), core.CallNotExecuted, core.ErrClosed)
			p.want(t, "1: sent")
		})
	}
}

// benchmarkNode is a client of an event server that answers at once, over a real connection.
func benchmarkNode(b *testing.B) *Client {
	b.Helper()
	d, err := core.Listen("127.0.0.1:0", core.DaemonOptions{DrainTimeout: time.Millisecond})
	if err != nil {
		b.Fatal(err)
	}
	if _, err := d.Register(ObjectID, fakeMethods{}.servant(), expose.Options{}); err != nil {
		b.Fatal(err)
	}
	var serving sync.WaitGroup
	serving.Go(func() { d.Serve(context.WithoutCancel(b.Context())) })
	b.Cleanup(func() { d.Close(); serving.Wait() })
	c, err := NewClient([]string{d.Addr().String()}, ClientOptions{})
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { c.Close() })
	return c
}

// BenchmarkPublish is events of 128 bytes to a node that answers at once.
func BenchmarkPublish(b *testing.B) {
	payload := make([]byte, 128)
	for name, message := range map[string]any{"bytes": payload, "dict": map[string]any{"symbol": "ABC", "price": 12.5}} {
		b.Run("async/"+name, func(b *testing.B) {
			c := benchmarkNode(b)
			b.ReportAllocs()
			for b.Loop() {
				if err := c.PublishAsync(b.Context(), "prices.stock.eur", message); err != nil {
					b.Fatal(err)
				}
			}
			if err := c.Flush(b.Context()); err != nil {
				b.Fatal(err)
			}
			b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "events/s")
		})
	}
	b.Run("wait", func(b *testing.B) {
		c := benchmarkNode(b)
		b.ReportAllocs()
		for b.Loop() {
			if err := c.Publish(b.Context(), "prices.stock.eur", payload); err != nil {
				b.Fatal(err)
			}
		}
	})
	b.Run("wait, 64 at once", func(b *testing.B) {
		c := benchmarkNode(b)
		b.ReportAllocs()
		b.SetParallelism(32)
		b.RunParallel(func(pb *testing.PB) {
			for pb.Next() {
				if err := c.Publish(b.Context(), "prices.stock.eur", payload); err != nil {
					b.Fatal(err)
				}
			}
		})
	})
}

func TestCloseFlushes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFakeNet(t)
		var p published
		m, answer := gated(&p)
		f.serve("a:9090", m)
		c := f.client("a")
		mustPublishAsync(t, c, "sent")
		synctest.Wait()
		mustPublishAsync(t, c, "buffered")
		closed := async(c.Close)
		synctest.Wait()
		checkOutcome(t, "during Close", c.PublishAsync(t.Context(), "t", "late"), core.CallNotExecuted, core.ErrClosed)
		close(answer)
		if err := <-closed; err != nil {
			t.Errorf("Close: %v", err)
		}
		p.want(t, "1: sent", "2: buffered")
	})
}

func TestCloseReportsWhatIsLeft(t *testing.T) {
	t.Parallel()
	for option, wait := range map[time.Duration]time.Duration{0: 10 * time.Second, time.Second: time.Second, -1: 0} {
		synctest.Test(t, func(t *testing.T) {
			c, err := NewClient([]string{"absent"}, ClientOptions{Proxy: core.ProxyOptions{Dial: newFakeNet(t).Dial}, CloseTimeout: option})
			if err != nil {
				t.Fatal(err)
			}
			mustPublishAsync(t, c, 1, 2, 3)
			began := time.Now()
			err = c.Close()
			if took := time.Since(began); took != wait || !strings.Contains(fmt.Sprint(err), "3 of the events") {
				t.Errorf("CloseTimeout %v: got %v after %v, want an error for 3 events after %v", option, err, took, wait)
			}
			if err := c.Close(); err != nil {
				t.Errorf("second Close: %v", err)
			}
		})
	}
}

func TestCloseReportsOnlyFailuresThatNobodyHasSeen(t *testing.T) {
	t.Parallel()
	for name, row := range map[string]struct {
		publish   func(context.Context, *Client)
		wantError bool
	}{
		"Publish":      {func(ctx context.Context, c *Client) { c.Publish(ctx, "t", 1) }, false},
		"Flush":        {func(ctx context.Context, c *Client) { c.PublishAsync(ctx, "t", 1); c.Flush(ctx) }, false},
		"PublishAsync": {func(ctx context.Context, c *Client) { c.PublishAsync(ctx, "t", 1) }, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := newFakeNet(t)
			f.serve("a:9090", fakeMethods{publish: func(context.Context, int64, []protocol.Submission) error {
				return python.ValueError.New("refused")
			}})
			c := f.client("a")
			row.publish(t.Context(), c)
			synctest.Wait()
			if err := c.Close(); (err != nil) != row.wantError {
				t.Errorf("%s: Close returns %v, want an error: %v", name, err, row.wantError)
			}
		})
	}
}

func TestAppendToAMissingTopicNamesBothRemedies(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFakeNet(t)
		refuse := func(context.Context, []any) (any, error) {
			return nil, protocol.Refusal("t", fsm.Result{Code: fsm.UnknownTopic})
		}
		params := []expose.Param{{Name: "topic"}, {Name: "next"}, {Name: "events"}, {Name: "delays", Optional: true}}
		f.Serve("a:9090", &expose.Servant{Class: "Fake", Methods: []expose.Method{
			{Name: "append_events", Params: params, Func: refuse}, {Name: "store_events", Params: params, Func: refuse},
		}})
		for _, delay := range []time.Duration{0, time.Hour} {
			_, err := f.client("a").Append(t.Context(), "t", NewEvent{Delay: delay})
			checkOutcome(t, "Append", err, core.CallNotExecuted, ErrUnknownTopic)
			if text := fmt.Sprint(err); !strings.Contains(text, "CreateTopic") || !strings.Contains(text, "Publish") {
				t.Errorf("delay %v: got %q, want both remedies", delay, text)
			}
		}
	})
}
