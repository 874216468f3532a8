//go:build conformance

package conformance

import (
	"context"
	"fmt"
	"io"
	"math/bits"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events"
)

// eventRole is what a client does with events, or a set of such roles.
type eventRole uint

const (
	publisher    eventRole = 1 << iota
	jobPublisher           // publishes to a durable topic
	stream
	durableStream // an ordinary subscriber of a durable topic
	worker
	busyWorker // has a long job, in a group whose other workers are idle
	callback
	durableCallback

	publishers  = publisher | jobPublisher
	streams     = stream | durableStream
	callbacks   = callback | durableCallback
	subscribers = streams | worker | callbacks
)

func (r eventRole) String() string {
	return [...]string{"publisher", "job-publisher", "stream", "durable-stream", "worker", "busy-worker",
		"callback", "durable-callback"}[bits.TrailingZeros(uint(r))]
}

// eventKind is a kind of event client.
type eventKind struct {
	role    eventRole
	library clientKind
	policy  events.Policy
	queue   int
}

// eventKinds crosses roles with the libraries that have them.
func eventKinds(roles eventRole) (all []eventKind) {
	for _, role := range kinds(roles) {
		have := libraries
		switch {
		case role&publishers != 0:
			have |= stockClient
		case role&callbacks != 0:
			have = stockClient
		}
		for _, library := range kinds(have) {
			all = append(all, eventKind{role: role, library: library})
		}
	}
	return all
}

func (k eventKind) String() string {
	name := fmt.Sprint(k.library, "-", k.role)
	if k.policy != "" {
		name += "-" + string(k.policy)
	}
	return name
}

func (k eventKind) is(roles eventRole) bool { return k.role&roles != 0 }

// isGroup reports whether the subscriber of the cell is a consumer group.
func (k eventKind) isGroup() bool { return k.is(jobPublisher | worker | busyWorker | durableCallback) }

func (k eventKind) isDurable() bool { return k.isGroup() || k.is(durableStream) }

func (k eventKind) ackWait() time.Duration {
	if k.is(busyWorker) {
		return jobAckWait
	}
	return 30 * time.Second
}

// largest is the size of the largest message.  The limit of an ordinary event includes its encoding.
func (k eventKind) largest() int {
	if k.isGroup() {
		return 1 << 20
	}
	return events.MaxEventBytes - 128
}

// eventTestbed is the cluster of a situation.
type eventTestbed struct {
	*testbed
	python *pythonClients
	direct []string // the addresses of the nodes, without a slow link
	rate   int      // bytes a second on each connection of a client; zero means no limit
	cells  []*cell
	// The clients under test use the near node, which is the one that situations disturb.  The test has
	// its own end of each topic at the far node.
	near, far int
	// callbackPause is how long a stopping leader, which begins no durable callback, waits for a call.
	callbackPause time.Duration
	// bursting lets one cell at a time send a burst.  Together they would overflow the queue between two nodes.
	bursting sync.Mutex
}

func newEventTestbed(t *testing.T, machines []string, rate int) *eventTestbed {
	n := nodesOn(t, machines)
	b := &eventTestbed{testbed: newTestbed(t, n, pythonGroup, 0, 0), rate: rate}
	n.Front = func(_ int, clients, peers string) (string, string, error) {
		b.direct = append(b.direct, clients)
		front, err := b.link(clients)
		return front, peers, err
	}
	n.start(t)
	b.python = b.startPythonClients(t)
	return b
}

// link returns an address that leads to the target at the testbed's rate.
func (b *eventTestbed) link(target string) (string, error) {
	if b.rate == 0 {
		return target, nil
	}
	listener, err := net.Listen("tcp", ownAddress+":0")
	if err != nil {
		return "", err
	}
	b.owner.Cleanup(func() { listener.Close() })
	go func() {
		for {
			in, err := listener.Accept()
			if err != nil {
				return
			}
			out, err := net.Dial("tcp", target)
			if err != nil {
				in.Close()
				continue
			}
			go b.trickle(in, out)
			go b.trickle(out, in)
		}
	}()
	return listener.Addr().String(), nil
}

func (b *eventTestbed) trickle(to io.WriteCloser, from io.Reader) {
	defer to.Close()
	buffer := make([]byte, 8<<10)
	for {
		n, err := from.Read(buffer)
		if err != nil {
			return
		}
		time.Sleep(time.Duration(n) * time.Second / time.Duration(b.rate))
		if _, err := to.Write(buffer[:n]); err != nil {
			return
		}
	}
}

// service returns a proxy for the event service of one node.
func (b *eventTestbed) service(t *testing.T, node int) *core.Proxy {
	uri, err := python.ParseURI("PYRO:" + events.ObjectID + "@" + b.direct[node])
	must(t, err)
	proxy := core.NewProxy(uri, core.ProxyOptions{})
	b.owner.Cleanup(func() { proxy.Close() })
	return proxy
}

// eachCell runs a subtest for each cell, side by side, and waits for them.
func (b *eventTestbed) eachCell(t *testing.T, test func(t *testing.T, c *cell)) {
	var all sync.WaitGroup
	for _, c := range b.cells {
		all.Go(func() { t.Run(c.String(), func(t *testing.T) { test(t, c) }) })
	}
	all.Wait()
}

// cell is a topic with a client under test at one end, and the test at the other.
type cell struct {
	eventKind
	ledger
	bed    *eventTestbed
	topic  string
	client eventClient
	far    *core.Proxy
}

// add makes a cell.  A library may choose its node at random, so add tries until it has chosen the near one.
func (b *eventTestbed) add(t *testing.T, kind eventKind) {
	eventually(t, kind.String()+" uses the near node", func() bool {
		c := &cell{eventKind: kind, bed: b, topic: newID("topic"), far: b.service(t, b.far)}
		c.journal = filepath.Join(b.dir, c.topic)
		must(t, os.WriteFile(c.journal, nil, 0o600))
		c.client = c.newClient(t, c.library, b.near)
		if !c.connect(t) {
			return false
		}
		b.cells = append(b.cells, c)
		return true
	})
}

// connect brings up both ends of the topic, and reports whether they are at the right nodes.
func (c *cell) connect(t *testing.T) bool {
	if !c.is(publishers) {
		c.createTopic(t)
		must(t, c.client.subscribe())
		if c.is(streams) && c.listing(t, c.bed.near).Streams == 0 {
			must(t, c.client.unsubscribe())
			return false
		}
		return true
	}
	must(t, c.client.publish(probeEvent, 0))
	if c.listing(t, c.bed.near).Published == 0 {
		return false
	}
	c.createTopic(t)
	c.startWitness(t)
	return true
}

// startWitness subscribes to the events of a publisher.
func (c *cell) startWitness(t *testing.T) {
	eventually(t, "the witness avoids the near node", func() bool {
		witness := c.newClient(t, goClient, c.bed.far)
		must(t, witness.subscribe())
		isNear := c.listing(t, c.bed.near).Streams > 0
		if isNear {
			must(t, witness.unsubscribe())
		}
		return !isNear
	})
}

func (c *cell) createTopic(t *testing.T) {
	if c.isDurable() {
		must(t, c.far.Call(bounded(t), "create_topic", nil, c.topic))
	}
}

// listing returns what a node knows about the topic.
func (c *cell) listing(t *testing.T, node int) (sum events.TopicInfo) {
	service := c.bed.service(t, node)
	defer service.Close()
	var all []events.TopicInfo
	must(t, service.Call(bounded(t), "topics", &all))
	for _, info := range all {
		if info.Pattern == c.topic {
			sum.Streams += info.Streams
			sum.Callbacks += info.Callbacks
			sum.Published += info.Published
		}
	}
	return sum
}

// group returns the status of the cell's consumer group.
func (c *cell) group(t *testing.T) events.SubscriptionStatus {
	client, err := events.NewClient(c.bed.direct, events.ClientOptions{})
	must(t, err)
	defer client.Close()
	status, err := client.TopicStatus(bounded(t), c.topic)
	must(t, err)
	i := slices.IndexFunc(status.Subscriptions, func(s events.SubscriptionStatus) bool { return s.Name == groupName })
	if i < 0 {
		t.Fatal("the consumer group is gone")
	}
	return status.Subscriptions[i]
}

// publish publishes an event, and enters it in the ledger.
func (c *cell) publish(label string, size int) {
	p := publication{label: label, size: size, began: time.Now()}
	if c.is(publishers) {
		p.err = c.client.publish(label, size)
	} else {
		ctx, cancel := context.WithTimeout(c.bed.owner.Context(), generous)
		defer cancel()
		p.err = c.far.Call(ctx, "publish", nil, c.topic, padded(label, size))
	}
	p.ended = time.Now()
	c.sent = append(c.sent, p)
}

// send publishes numbered events.
func (c *cell) send(count, size int) {
	for range count {
		c.publish(strconv.Itoa(len(c.sent)), size)
	}
}

// settle waits until all events have arrived, and all jobs are acknowledged.
func (c *cell) settle(t *testing.T) {
	t.Helper()
	eventually(t, c.String()+" has handled its events", func() bool {
		return c.missing(t, allowance{}) == nil && (!c.isGroup() || c.group(t).Pending == 0)
	})
}

// occupy keeps the subscriber busy until the gate opens.
func (c *cell) occupy(t *testing.T) {
	c.publish(longEvent, 0)
	eventually(t, c.String()+" has the long event", func() bool { return c.arrivals(t)[longEvent] != nil })
}
