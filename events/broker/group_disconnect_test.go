package broker_test

import (
	"context"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
)

// link is the network path of one worker.
type link struct {
	mu     sync.Mutex
	conns  []net.Conn
	downTo time.Time
}

// breakFor ends the connections, and refuses new ones for a while.
func (l *link) breakFor(d time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.downTo = time.Now().Add(d)
	for _, conn := range l.conns {
		conn.Close()
	}
}

// busyWorker returns a worker with connections of its own, and the job that it has begun.
func (j jobs) busyWorker(o events.DurableOptions) (*events.DurableSubscription, events.Event, *link) {
	j.Helper()
	l := new(link)
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		l.mu.Lock()
		defer l.mu.Unlock()
		if time.Now().Before(l.downTo) {
			return nil, net.ErrClosed
		}
		conn, err := j.net.Dial(ctx, network, address)
		if err == nil {
			l.conns = append(l.conns, conn)
		}
		return conn, err
	}
	client, err := events.NewClient([]string{"n1:9090"}, events.ClientOptions{Proxy: core.ProxyOptions{Dial: dial}})
	j.must(err)
	j.Cleanup(func() { client.Close() })
	o.From = 1
	worker := mustSubscribeDurable(j.T, client, "x", o)
	job := j.next(worker, 1)
	time.Sleep(time.Second) // the receipt reaches the leader
	return worker, job, l
}

func TestRunningJobOutlastsABrokenConnection(t *testing.T) {
	t.Parallel()
	for _, outage := range []time.Duration{0, time.Second} {
		withJobs(t, 1, func(j jobs) {
			o := events.DurableOptions{AckWait: time.Minute, Tries: 1}
			busy, job, link := j.busyWorker(o)
			idle := j.worker(o)
			var waiting sync.WaitGroup
			waiting.Go(func() { wantQuiet(j.T, idle, 20*time.Second) })
			time.Sleep(time.Second)
			link.breakFor(outage)
			waiting.Wait()
			j.must(busy.Extend(j.Context(), job))
			j.must(busy.Ack(j.Context(), job))
		})
	}
}

// TestKeyOfABrokenConnection: a proxy may connect again without its subscriber noticing.  If the old key
// still worked, the subscriber would not open the subscription again, and would lose its job.
func TestKeyOfABrokenConnection(t *testing.T) {
	t.Parallel()
	withJobs(t, 1, func(j jobs) {
		ctx, none := j.Context(), []byte{}
		broken := core.NewProxy(nodeURI, core.ProxyOptions{Dial: j.net.Dial})
		options := map[string]any{"from": 1, "tries": 0, "ack_wait": 60, "receipts": true, "attempts": true}
		var opened struct{ Key string }
		j.must(broken.Call(ctx, "open_subscription", &opened, "t", "x", options, none))
		j.must(broken.Call(ctx, "next_events", nil, opened.Key, 1, none, 1.0))
		first := protocol.AppendRanges(nil, protocol.RangesOf([]uint64{1}))
		j.must(broken.Call(ctx, "confirm_receipt", nil, opened.Key, first))
		broken.Close()
		time.Sleep(time.Second)

		fresh := core.NewProxy(nodeURI, core.ProxyOptions{Dial: j.net.Dial})
		defer fresh.Close()
		var polled []byte
		j.must(fresh.Call(ctx, "next_events", &polled, opened.Key, 0, none, 0.0))
		if status := protocol.NextStatus(polled[0]); status != protocol.NextGone {
			j.Errorf("a poll got the status %v, want that the subscriber is gone", status)
		}
		var extended any
		holds := protocol.AppendHolds(nil, []protocol.Hold{{Offset: 1, Attempt: 1, Left: time.Minute}})
		j.must(fresh.Call(ctx, "extend_events", &extended, opened.Key, holds))
		if extended != nil {
			j.Errorf("an extension got %v, want None", extended)
		}
	})
}

// TestRestartedWorkerKeepsTheOrder: the successor of a crashed worker gets its job first, and long
// before AckWait has passed.
func TestRestartedWorkerKeepsTheOrder(t *testing.T) {
	t.Parallel()
	withJobs(t, 2, func(j jobs) {
		o := events.DurableOptions{AckWait: time.Minute}
		_, job, link := j.busyWorker(o)
		link.breakFor(time.Hour)
		crashed := time.Now()
		time.Sleep(100 * time.Millisecond)
		again := j.next(j.worker(o), 2)
		if waited := time.Since(crashed); again.Number != job.Number || waited > 4*time.Second {
			j.Errorf("got event %d after %v, want event %d within 4 s", again.Number, waited, job.Number)
		}
	})
}

// TestJobStaysWhileTheLeaderDrains: a worker cannot return to a node that stops, so its job waits for the next leader.
func TestJobStaysWhileTheLeaderDrains(t *testing.T) {
	t.Parallel()
	withJobs(t, 1, func(j jobs) {
		o := events.DurableOptions{AckWait: time.Minute}
		_, _, link := j.busyWorker(o)
		idle := j.worker(o)
		j.net.broker.Drain(j.Context())
		link.breakFor(time.Hour)
		wantQuiet(j.T, idle, 20*time.Second)
	})
}
