package broker_test

import (
	"context"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/events"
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
