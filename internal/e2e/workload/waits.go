package workload

import (
	"context"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// Operation is what one client does again and again.
type Operation func(ctx context.Context) error

// NodeOperations returns an operation for each service of the nodes, by name.  Each has a client of its own.
// The id keeps their names, locks and topics apart from those of others.
func (c Config) NodeOperations(t *testing.T, id string) map[string]Operation {
	reader, locker := c.Naming(t), c.Naming(t)
	publisher, worker := c.Events(t), c.Events(t)
	t.Cleanup(func() {
		reader.Close()
		locker.Close()
		publisher.Close()
		worker.Close()
	})
	news, jobs := "news."+id, "jobs."+id
	for _, topic := range []string{news, jobs} {
		if err := publisher.CreateTopic(t.Context(), topic, events.TopicOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	queue, err := worker.SubscribeDurable(t.Context(), jobs, "workers", events.DurableOptions{})
	if err != nil {
		t.Fatal(err)
	}
	return map[string]Operation{
		"lookup/" + id: func(ctx context.Context) error {
			_, err := reader.Lookup(ctx, naming.ObjectID)
			return err
		},
		"lock/" + id: func(ctx context.Context) error {
			lock, err := locker.Lock(ctx, fmt.Sprint(id, ".", time.Now().UnixNano()), naming.LockOptions{})
			if err != nil {
				return err
			}
			return lock.Unlock(ctx)
		},
		"publish/" + id: func(ctx context.Context) error { return publisher.Publish(ctx, news, "hello") },
		"job/" + id: func(ctx context.Context) error {
			if _, err := worker.Append(ctx, jobs, events.NewEvent{}); err != nil {
				return err
			}
			job, err := queue.Next(ctx)
			if err != nil {
				return err
			}
			return queue.Ack(ctx, job)
		},
	}
}

// OperationTimeout is the default timeout of all clients.
const OperationTimeout = 10 * time.Second

// Waits counts how often clients wait for a node that is half alive.
type Waits struct {
	Busy map[string]Operation // run all the time
	Idle map[string]Operation // run before the fault, and then only after the takeover

	// Twice matches the clients that may wait twice; nil matches none.  Go's call of a replicated object
	// depends on several proxies of the nodes, and each finds out by itself that a node is silent.
	Twice *regexp.Regexp

	Pause     time.Duration // pause between a client's operations
	Threshold time.Duration // an operation that takes this long has waited
	Period    time.Duration // how long operations are counted

	// Control, if not nil, is quick and avoids the sick node.  While it is slow, the machine is, and that
	// time counts for no client.
	Control Operation

	mu      sync.Mutex    // held while the control runs
	starved time.Duration // the sum of the time that counts for no client
}

// Check injects a fault with a function that returns after the takeover.  Of the operations that a client
// begins from then on, at most one may wait, and none may fail.
func (w *Waits) Check(t *testing.T, inject func()) {
	all := maps.Clone(w.Busy)
	maps.Copy(all, w.Idle)
	for name, operation := range all {
		for range 3 { // give the client connections to several nodes
			if _, err := timed(t.Context(), operation); err != nil {
				t.Fatalf("%s fails before the fault: %v", name, err)
			}
		}
	}

	if w.Control != nil {
		stop := w.watchMachine(t.Context())
		defer stop()
	}
	var running sync.WaitGroup
	defer running.Wait()
	untilTakeover, takenOver := context.WithCancel(t.Context())
	defer takenOver()
	for i, name := range slices.Sorted(maps.Keys(all)) {
		phase := w.Pause * time.Duration(i) / time.Duration(len(all))
		running.Go(func() {
			for w.Busy[name] != nil && deadline.Sleep(untilTakeover, w.Pause) {
				_, _ = timed(t.Context(), all[name]) // a call in flight may wait and fail
			}
			<-untilTakeover.Done()
			time.Sleep(phase)
			w.count(t, name, all[name])
		})
	}
	inject()
}

func (w *Waits) count(t *testing.T, name string, operation Operation) {
	var waits []time.Duration
	var failures []error
	operations := 0
	for end := time.Now().Add(w.Period); time.Now().Before(end); time.Sleep(w.Pause) {
		starvedBefore := w.starvedSoFar()
		took, err := timed(t.Context(), operation)
		time.Sleep(controlPeriod) // let the control finish its pause
		took -= w.starvedSoFar() - starvedBefore
		operations++
		if took >= w.Threshold {
			waits = append(waits, took.Round(10*time.Millisecond))
		}
		if err != nil {
			failures = append(failures, err)
		}
	}
	allowed := 1
	if w.Twice != nil && w.Twice.MatchString(name) {
		allowed = 2
	}
	if len(waits) > 0 {
		t.Logf("%s has waited %v", name, waits)
	}
	if len(waits) > allowed {
		t.Errorf("%s: %d of %d operations have waited", name, len(waits), operations)
	}
	if len(failures) > 0 {
		t.Errorf("%s: %d of %d operations have failed, first with: %v", name, len(failures), operations, failures[0])
	}
}

// controlPeriod is the most that one operation of the control takes on an idle machine, with its pause.
const controlPeriod = 40 * time.Millisecond

// watchMachine repeats the control until stop is called.
func (w *Waits) watchMachine(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() {
		for began := time.Now(); deadline.Sleep(ctx, controlPeriod/2); began = time.Now() {
			w.mu.Lock()
			_, _ = timed(ctx, w.Control) // it may fail before the takeover
			w.starved += max(time.Since(began)-controlPeriod, 0)
			w.mu.Unlock()
		}
	})
	return func() {
		cancel()
		running.Wait()
	}
}

func (w *Waits) starvedSoFar() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.starved
}

func timed(ctx context.Context, operation Operation) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, OperationTimeout)
	defer cancel()
	began := time.Now()
	err := operation(ctx)
	return time.Since(began), err
}
