//go:build conformance

package conformance

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e/machines"
)

const (
	// leavingTime is how long before its end a node may lose events.  Until then a stopping node must serve.
	leavingTime = 5 * time.Second
	// recoveryTime is how long nodes and clients get to notice a fault, and to move on.
	recoveryTime = 10 * time.Second
	// arrivalTime is how long the ledger waits for an event before it counts as lost.
	arrivalTime = 25 * time.Second
	// jobPause covers a change of leader and the 3 s in which workers reclaim their jobs, on a busy machine.
	jobPause = 8 * time.Second
	// callbackDoubles is what a new leader may repeat to a durable callback: a running call, and 20 handled events.
	callbackDoubles = 21
	// longestPoll is how long the leader holds the poll of an idle Go worker.
	longestPoll = 10 * time.Second
	// forwardedWork is most of the 8 s for which a change of leader waits for a call that another node has accepted.
	forwardedWork = 6500 * time.Millisecond
	// smallQueue is a capacity that a short burst exceeds.
	smallQueue = 5
)

var (
	plainKinds = eventKinds(publishers | subscribers)
	faultKinds = eventKinds(publishers | subscribers | busyWorker)
)

// eventSituations is the table of TestEvents.
var eventSituations = []struct {
	name  string
	kinds []eventKind
	// nearFollows makes the near node a follower.  Otherwise it leads.
	nearFollows bool
	// rate is the bytes a second of each client's connection; zero means no limit.
	rate int
	run  func(t *testing.T, b *eventTestbed)
}{
	{name: "kill -9 of the leader", kinds: faultKinds, run: stopNode(syscall.SIGKILL)},
	{name: "SIGTERM of the leader with idle workers", kinds: faultKinds, run: stopNode(syscall.SIGTERM)},
	{name: "SIGTERM of the leader with a slow call", kinds: faultKinds, run: func(t *testing.T, b *eventTestbed) {
		b.stopNodeInSlowCall(t, b.near, longWork)
	}},
	{name: "SIGTERM of the leader with a forwarded slow call", kinds: eventKinds(worker), run: func(t *testing.T, b *eventTestbed) {
		b.stopNodeInSlowCall(t, b.far, forwardedWork)
	}},
	{name: "SIGTERM of the leader with a slow routed call", kinds: faultKinds, run: stopNodeInRoutedCall},
	{name: "cut-off leader", kinds: failingOver(faultKinds), run: cutNodeOff},
	{name: "cut-off follower", kinds: failingOver(faultKinds), nearFollows: true, run: cutNodeOff},
	{name: "topic created behind a cut", kinds: failingOver(eventKinds(publisher)), nearFollows: true, run: createTopicBehindCut},
	{name: "restored cluster", kinds: plainKinds, run: restoreCluster},
	// A new cluster cannot know the callbacks of the old one.
	{name: "rebuilt cluster", kinds: eventKinds(publisher | streams | worker), run: rebuildCluster},
	{name: "slow link", kinds: plainKinds, rate: 200_000, run: inEachCell(sendLargest)},
	{name: "undecodable event", kinds: eventKinds(subscribers), run: inEachCell(sendUndecodable)},
	{name: "queue full of large events", kinds: append(withPolicies(0), eventKinds(stream)...), run: inEachCell(overflow)},
	{name: "queue full of small events", kinds: withPolicies(smallQueue), run: inEachCell(overflow)},
	{name: "subscribing again with a full queue", kinds: withPolicies(smallQueue), run: inEachCell(subscribeAgainWhenFull)},
	{name: "subscribing again", kinds: eventKinds(subscribers), run: inEachCell(subscribeAgain)},
	{name: "largest event", kinds: plainKinds, run: inEachCell(sendLargest)},
}

// TestEvents checks that events and jobs obey the rules of calls, for each kind of event client.
func TestEvents(t *testing.T) {
	if !*hasMachines {
		t.Skip("needs namespaces: make test-events")
	}
	const perCluster = 3
	var addresses []string
	for i := range perCluster * len(eventSituations) {
		addresses = append(addresses, fmt.Sprint("10.77.0.", i+1))
	}
	must(t, machines.Connect(addresses...))
	for i, s := range eventSituations {
		t.Run(s.name, func(t *testing.T) {
			t.Parallel()
			b := newEventTestbed(t, addresses[i*perCluster:][:perCluster], s.rate)
			b.near = b.nodes.Index(b.nodes.admin(t, "cluster", "leader"))
			b.far = (b.near + 1) % perCluster
			if s.nearFollows {
				b.near, b.far = b.far, b.near
			}
			for _, kind := range s.kinds {
				b.add(t, kind)
			}
			s.run(t, b)
		})
	}
}

// failingOver leaves out stock publishers, which stay with a node for as long as it answers.
func failingOver(all []eventKind) []eventKind {
	return slices.DeleteFunc(slices.Clone(all), func(k eventKind) bool { return k.library == stockClient && k.is(publishers) })
}

// withPolicies crosses the policies with the subscribers that can choose one.
func withPolicies(queue int) (all []eventKind) {
	for _, policy := range []events.Policy{events.DropOldest, events.DropNew, events.Block, events.Disconnect} {
		all = append(all, eventKind{stream, goClient, policy, queue}, eventKind{callback, stockClient, policy, queue})
	}
	return all
}

func inEachCell(test func(*testing.T, *cell)) func(*testing.T, *eventTestbed) {
	return func(t *testing.T, b *eventTestbed) { b.eachCell(t, test) }
}

func stopNode(s syscall.Signal) func(*testing.T, *eventTestbed) {
	return func(t *testing.T, b *eventTestbed) {
		b.checkNodeFault(t, jobPause, func() { must(t, b.nodes.End(b.near, s)) })
	}
}

// stopNodeInSlowCall stops the leader during a replicated call, which a stock client has sent to the node entry.
func (b *eventTestbed) stopNodeInSlowCall(t *testing.T, entry int, work time.Duration) {
	b.callbackPause = work
	b.stopNodeInCallOf(t, pythonReplicated, entry, work)
}

// stopNodeInRoutedCall stops the leader while it routes a call.  That call does not depend on the
// leadership, so it must not pause durable callbacks.
func stopNodeInRoutedCall(t *testing.T, b *eventTestbed) {
	b.stopNodeInCallOf(t, pythonGroup, b.near, longWork)
}

func (b *eventTestbed) stopNodeInCallOf(t *testing.T, server serverKind, entry int, work time.Duration) {
	object := newTestbed(t, b.nodes, server, 1, 0)
	object.clients = []*client{{stockClient, object.startPythonClients(t).invoker(stockClient, b.direct[entry])}}
	b.checkNodeFault(t, jobPause, func() {
		id, wait := object.clients[0].begin(generous, "write", sleep(work))
		object.awaitStart(t, id)
		must(t, b.nodes.End(b.near, syscall.SIGTERM))
		object.wantAllOnce(t, []reply{wait()})
	})
}

func cutNodeOff(t *testing.T, b *eventTestbed) {
	b.checkNodeFault(t, recoveryTime+jobPause, func() { cutOff(t, b.testbed, b.near) })
}

// checkNodeFault takes the near node away under traffic.  However that happens, it may lose and double
// only what kill -9 may.
func (b *eventTestbed) checkNodeFault(t *testing.T, pause time.Duration, inject func()) {
	b.occupyWorkers(t)
	var fault allowance
	b.underTraffic(func() {
		time.Sleep(leavingTime + time.Second)
		inject()
		fault.from = time.Now().Add(-leavingTime)
		fault.until = time.Now().Add(recoveryTime)
		time.Sleep(recoveryTime)
	})
	b.eachCell(t, func(t *testing.T, c *cell) {
		a := fault
		if c.isGroup() {
			a.delay = pause
		}
		if c.is(durableCallback) {
			a.doubles = callbackDoubles
			a.delay += b.callbackPause
		}
		c.openGate(t)
		c.send(10, 0)
		c.judge(t, a)
	})
}

// occupyWorkers gives each busy worker its job, and idle colleagues.  Those start at intervals, so that
// one of them is always early in its long poll.
func (b *eventTestbed) occupyWorkers(t *testing.T) {
	busy := slices.DeleteFunc(slices.Clone(b.cells), func(c *cell) bool { return !c.is(busyWorker) })
	if len(busy) == 0 {
		return
	}
	for _, c := range busy {
		c.occupy(t)
	}
	for range 4 {
		for _, c := range busy {
			colleague := *c
			colleague.role = worker // its longer ack_wait allows the longest polls
			must(t, colleague.newClient(t, goClient, b.near).subscribe())
		}
		time.Sleep(longestPoll / 4)
	}
	time.Sleep(longestPoll) // polls grow while a topic is quiet
}

// underTraffic publishes while a change runs.  The topics of busy workers stay quiet.
func (b *eventTestbed) underTraffic(change func()) {
	var isOver atomic.Bool
	var all sync.WaitGroup
	defer all.Wait()
	defer isOver.Store(true)
	for _, c := range b.cells {
		all.Go(func() {
			for !c.is(busyWorker) && !isOver.Load() {
				c.send(1, 0)
				time.Sleep(250 * time.Millisecond)
			}
		})
	}
	change()
}

// createTopicBehindCut makes a topic durable, which the publisher's node cannot learn.
func createTopicBehindCut(t *testing.T, b *eventTestbed) {
	cutOff(t, b.testbed, b.near)
	time.Sleep(recoveryTime)
	b.eachCell(t, func(t *testing.T, ordinary *cell) {
		c := *ordinary
		c.role = jobPublisher
		c.journal += ".jobs" // only a consumer group writes here, and so only what was stored
		must(t, os.WriteFile(c.journal, nil, 0o600))
		c.createTopic(t)
		c.startWitness(t)
		c.send(10, 0)
		c.judge(t, allowance{})
	})
}

func restoreCluster(t *testing.T, b *eventTestbed) {
	backup := filepath.Join(t.TempDir(), "backup")
	// The default ACL lets only a node's own machine administer it.
	must(t, machines.Command(b.nodes.Machines[b.near], b.nodes.Program, "backup", "save", backup, "--ns", b.direct[b.near]).Run())
	b.checkNewCluster(t, func() {
		must(t, b.nodes.command(b.nodes.Program, "backup", "restore", backup, "--data-dir", b.nodes.DataDir(0)).Run())
	})
}

func rebuildCluster(t *testing.T, b *eventTestbed) { b.checkNewCluster(t, func() {}) }

// checkNewCluster replaces the cluster by one that uses offsets again.  A subscriber continues or raises.
func (b *eventTestbed) checkNewCluster(t *testing.T, prepareData func()) {
	n := b.nodes
	for _, c := range b.cells {
		c.send(20, 0)
	}
	for _, c := range b.cells {
		c.settle(t)
	}
	for i := range n.Size() {
		must(t, n.Kill(i))
		must(t, os.RemoveAll(n.DataDir(i)))
	}
	prepareData()
	for i := range n.Size() {
		must(t, n.Launch(i))
	}
	for i := range n.Size() {
		must(t, n.AwaitReady(bounded(t), i))
	}
	b.eachCell(t, func(t *testing.T, c *cell) {
		c.createTopic(t)
		time.Sleep(recoveryTime)
		a := allowance{from: time.Now(), mayEnd: c.is(subscribers)}
		c.send(1, 0) // this is how a stock publisher finds its connection broken
		a.until = time.Now()
		c.send(10, 0)
		c.judge(t, a)
	})
}

func sendLargest(t *testing.T, c *cell) {
	c.send(1, c.largest())
	c.send(3, 0)
	c.judge(t, allowance{})
}

func sendUndecodable(t *testing.T, c *cell) {
	sender := c.client
	if c.library != stockClient {
		sender = c.newClient(t, stockClient, c.bed.far)
	}
	c.send(1, 0)
	c.settle(t)
	// Pyro5 refuses a class of the first module with a SerializeError, and of the second with a SecurityError.
	modules := []string{"shop", "__main__"}
	for _, module := range modules {
		must(t, sender.(*stockEventClient).do("publish_undecodable", module))
	}
	time.Sleep(time.Second) // the events of different publishers have no order
	c.send(5, 0)
	c.judge(t, allowance{})
	if t.Failed() {
		return
	}
	if c.isGroup() {
		eventually(t, "the jobs are dead letters", func() bool { return int(c.group(t).DeadLetters) == len(modules) })
		return
	}
	told := len(c.receipts(t, func(r receipt) bool { return r.Undecodable }))
	for _, r := range c.receipts(t, isLoss) {
		told += r.Lost
	}
	if told != len(modules) {
		t.Errorf("the subscriber was told of %d bad events, want %d", told, len(modules))
	}
}

// burst publishes more than the queue of a busy subscriber holds.  It calls whenFull at the end, or as
// soon as the publisher has to wait, and then lets the subscriber go on.  It returns what may be lost.
func (c *cell) burst(t *testing.T, whenFull func()) allowance {
	count, size := 20*c.queue, 0
	if c.queue == 0 {
		count, size = 160, c.largest() // 20 MiB, of which a queue holds 16
	}
	c.bed.bursting.Lock()
	defer c.bed.bursting.Unlock()
	c.occupy(t)
	began := time.Now()
	progress := make(chan struct{}, count)
	go func() {
		defer close(progress)
		for range count {
			c.send(1, size)
			progress <- struct{}{}
		}
	}()
	for isMoving := true; isMoving; {
		select {
		case _, isMoving = <-progress:
		case <-time.After(events.BlockTimeout / 3):
			isMoving = false
		}
	}
	whenFull()
	c.openGate(t)
	for range progress {
	}
	hasTimedOut := slices.ContainsFunc(c.sent, func(p publication) bool { return p.ended.Sub(p.began) >= events.BlockTimeout })
	if c.policy == events.Block && !hasTimedOut {
		return allowance{}
	}
	return allowance{from: began, until: time.Now()}
}

// awaitQuiet waits until the subscriber has emptied its queue.
func (c *cell) awaitQuiet(t *testing.T) {
	for seen := -1; seen != len(c.arrivals(t)); time.Sleep(2 * time.Second) {
		seen = len(c.arrivals(t))
	}
}

func overflow(t *testing.T, c *cell) {
	a := c.burst(t, func() {})
	switch c.policy {
	case events.DropOldest, "":
		a.until = c.sent[len(c.sent)-1].began // the newest event must arrive
	case events.DropNew:
		a.from = c.sent[1].ended // the oldest event in the queue must arrive
	case events.Disconnect:
		a.mayEnd = true
	}
	c.awaitQuiet(t)
	if c.is(callback) && c.listing(t, c.bed.far).Callbacks == 0 {
		must(t, c.note(receipt{Ended: "the callback is no longer listed"}))
	}
	c.send(3, 0)
	c.judge(t, a)
}

func subscribeAgain(t *testing.T, c *cell) {
	for range 3 {
		c.send(5, 0)
		c.settle(t)
		must(t, c.client.unsubscribe())
		if c.isGroup() {
			c.send(5, 0) // the group keeps these
		}
		must(t, c.client.subscribe())
	}
	c.send(5, 0)
	c.judge(t, allowance{})
}

// subscribeAgainWhenFull checks that a subscription gets its events, whatever became of the one before.
func subscribeAgainWhenFull(t *testing.T, c *cell) {
	again := func() {
		if c.is(stream) {
			must(t, c.client.unsubscribe())
		}
		must(t, c.client.subscribe())
	}
	c.burst(t, again)
	c.awaitQuiet(t)
	again()
	c.sent = nil
	must(t, os.Truncate(c.journal, 0))
	c.send(3, 0)
	c.judge(t, allowance{})
}
