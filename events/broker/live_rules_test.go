package broker

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/servedcall"
)

// newPickyListener serves a callback whose program refuses the message "bad" as not executed.
func newPickyListener(c *FakeCluster, class python.ExceptionClass) *listener {
	l := &listener{uri: python.URI{Protocol: "PYRO", Object: ObjectID, Host: "listener", Port: 1}}
	event := func(ctx context.Context, args []any) (any, error) {
		if args[0].(map[string]any)["msg"] == "bad" {
			return nil, &servedcall.NotRunError{Err: class.New("refused")}
		}
		return nil, l.event(ctx, args[0])
	}
	c.Net.Serve("listener:1", &expose.Servant{Class: "Listener", Methods: []expose.Method{
		{Name: "event", Params: []expose.Param{{Name: "event"}}, Func: event},
	}})
	return l
}

var decodingErrors = []python.ExceptionClass{python.SecurityError, python.SerializeError, python.AttributeError, python.TypeError}

func TestUndecodableEventIsCountedDrop(t *testing.T) {
	t.Parallel()
	for _, class := range decodingErrors {
		synctest.Test(t, func(t *testing.T) {
			c := NewFakeCluster(t, "a")
			a, l := c.Node("a"), newPickyListener(c, class)
			a.MustCall("subscribe", "t", l.proxy())
			for range 2 {
				a.MustCall("publish", "t", "bad")
				time.Sleep(2 * callbackGracePeriod)
			}
			a.MustCall("publish", "t", "good")
			l.await(t, "lost 2", "good")
		})
	}
}

// A refusal that is about the listener as a whole costs no attempt.
func TestUndecodableJobCostsAttempts(t *testing.T) {
	t.Parallel()
	aboutListener := []python.ExceptionClass{python.DaemonError, python.ConnectionClosedError, python.PermissionError}
	for _, class := range slices.Concat(decodingErrors, aboutListener) {
		synctest.Test(t, func(t *testing.T) {
			c := NewFakeCluster(t, "a")
			a, l := c.Node("a"), newPickyListener(c, class)
			a.MustCall("create_topic", "t")
			a.MustCall("subscribe_durable", "t", "g", l.proxy(), "new", int64(2))
			a.MustCall("publish", "t", "bad")
			a.MustCall("publish", "t", "good")
			time.Sleep(10 * time.Second)
			var want uint64
			if slices.Contains(decodingErrors, class) {
				l.await(t, "good")
				want = 1
			}
			if dead, _ := c.State.View().Topic("dead.t.g"); dead.Last != want {
				t.Errorf("%s: %d dead letters, want %d", class, dead.Last, want)
			}
		})
	}
}

func TestListedCallbackHearsAfterOverflow(t *testing.T) {
	t.Parallel()
	for _, removalFails := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c := NewFakeCluster(t, "a")
			a, l := c.Node("a"), newListener(t, c.Net)
			l.hold = make(chan struct{})
			a.MustCall("subscribe", "t", l.proxy(), "disconnect", int64(1))
			for _, n := range numbers(1, 3) {
				a.MustCall("publish", "t", n)
				time.Sleep(time.Second)
			}
			if removalFails {
				a.SetSilent(true)
				close(l.hold)
				time.Sleep(time.Second)
				a.SetSilent(false)
				a.MustCall("publish", "t", int64(4))
			} else {
				a.MustCall("subscribe", "t", l.proxy(), "disconnect", int64(1))
				a.MustCall("publish", "t", int64(4))
				close(l.hold)
			}
			l.await(t, int64(1), "lost -1", int64(4))
		})
	}
}

func TestBlockDropsOnlyAfterItHasBlocked(t *testing.T) {
	t.Parallel()
	for _, row := range []struct{ publishers, calls, events, bytes int }{
		{1, 200, 1, protocol.MaxEventBytes - 100},
		{200, 1, 1, protocol.MaxEventBytes - 100},
		{40, 1, protocol.MaxPublishEvents, 1},
	} {
		for _, at := range []string{"a", "b"} {
			synctest.Test(t, func(t *testing.T) {
				c := NewFakeCluster(t, "a", "b")
				id := c.Node(at).listen(map[string]any{"topics": []any{"t"}, "policy": "block"})
				q := c.Node(at).Broker.streams.all[id].queue
				batch := slices.Repeat([]protocol.Submission{{Topic: "t", Serializer: 4, Payload: make([]byte, row.bytes)}}, row.events)
				var publishers sync.WaitGroup
				defer publishers.Wait()
				for range row.publishers {
					publishers.Go(func() {
						for range row.calls {
							c.Node("a").Broker.router.publish(t.Context(), protocol.PublisherID{}, 0, batch)
						}
					})
				}
				got := 0
				for range 3 {
					time.Sleep(time.Second)
					for _, run := range q.take(nil, 1<<30, 1<<30).events {
						got += run.count
					}
				}
				if want := row.publishers * row.calls * row.events; got != want {
					t.Errorf("%+v, subscriber at %s: got %d events, want %d", row, at, got, want)
				}
			})
		}
	}
}

func TestBlockedQueueIsBounded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		big := newRouted(protocol.Event{Topic: "t", Payload: make([]byte, protocol.MaxEventBytes)})
		for pause, limit := range map[time.Duration]int{0: 64 << 20, protocol.BlockTimeout: maxQueueBytes + big.bytes()} {
			q := newQueue(protocol.Block, protocol.MaxQueue, func(dropReason, int) {})
			for range 1000 {
				q.put(big)
				time.Sleep(pause)
			}
			if q.bytes > limit {
				t.Errorf("with pauses of %v it holds %d bytes, want at most %d", pause, q.bytes, limit)
			}
		}
	})
}

// TLS writes a large request in many pieces.
func TestFenceLetsRequestEnd(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		defer near.Close()
		go io.Copy(io.Discard, far)
		go far.Write([]byte("r"))
		var f fence
		conn := &fencedConn{Conn: near, fence: &f}
		f.inflight.Add(1)
		f.lease(time.Now())
		for piece := range 2 {
			if _, err := conn.Write([]byte("q")); err != nil {
				t.Fatalf("piece %d: %v", piece, err)
			}
			time.Sleep(2 * ownerLease)
		}
		conn.Read(make([]byte, 1))
		if _, err := conn.Write([]byte("q")); !errors.Is(err, errFenced) {
			t.Errorf("the next request: got %v, want it fenced", err)
		}
	})
}

func TestManyPatternsCanBeSubscribedAgain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := NewFakeCluster(t, "a")
		a, l := c.Node("a"), newListener(t, c.Net)
		var topics []any
		for i := range maxPatterns {
			topics = append(topics, fmt.Sprint("t", i))
		}
		a.MustCall("subscribe", topics, l.proxy())
		a.MustCall("subscribe", topics, l.proxy())
		if _, err := a.Call("subscribe", "one.more", l.proxy()); !errors.Is(err, python.ValueError) {
			t.Errorf("got %v, want a ValueError", err)
		}
	})
}

func TestReconnectKeepsNewerSettings(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := NewFakeCluster(t, "a")
		a := c.Node("a")
		a.MustCall("create_topic", "t")
		for _, options := range []map[string]any{{"tries": 3}, {"tries": 9}, {"tries": 3, "again": true}} {
			options["ack_wait"], options["from"] = 30, 0
			if _, err := a.callRemotely("open_subscription", []any{"t", "g", options, []byte{}}); err != nil {
				t.Fatal(err)
			}
		}
		topic, _ := c.State.View().Topic("t")
		if group, _ := topic.Cursor("g"); group.Tries != 9 {
			t.Errorf("the group has %d attempts, want 9", group.Tries)
		}
	})
}
