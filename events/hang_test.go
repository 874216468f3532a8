package events

import (
	"context"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

// TestPublishAtNodeThatHangs has a node that takes long, and one that does not do anything any
// more.
func TestPublishAtNodeThatHangs(t *testing.T) {
	t.Parallel()
	for _, row := range []struct {
		name    string
		hangs   bool
		outcome core.CallOutcome
		want    string // in the error
	}{
		{"takes long", false, core.CallOK, ""},
		{"hangs", true, core.CallUnknown, "answers neither"},
	} {
		t.Run(row.name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				var frozen atomic.Bool // the node reads nothing any more, like a stopped process
				f := newFakeNet(t)
				f.serve("a:9090", fakeMethods{publish: func(ctx context.Context, _ int64, _ []protocol.Submission) error {
					if row.hangs {
						frozen.Store(true)
						<-t.Context().Done()
					} else {
						deadline.Sleep(ctx, defaultSilenceTimeout+time.Second) // as with a slow subscriber of the policy block
					}
					return nil
				}})
				dial := func(ctx context.Context, network, address string) (net.Conn, error) {
					conn, err := f.Dial(ctx, network, address)
					if err != nil {
						return nil, err
					}
					return &forgettableConn{conn, &frozen}, nil
				}
				c, err := NewClient([]string{"a"}, ClientOptions{Proxy: core.ProxyOptions{Dial: dial}})
				if err != nil {
					t.Fatal(err)
				}
				defer c.Close()
				ctx, cancel := context.WithTimeout(t.Context(), publishTimeout-time.Second)
				defer cancel()
				err = c.Publish(ctx, "t", 1)
				if core.OutcomeOf(err) != row.outcome || row.want != "" && !strings.Contains(err.Error(), row.want) || ctx.Err() != nil {
					t.Errorf("got %v, want outcome %v and %q, before the time is up", err, row.outcome, row.want)
				}
			})
		})
	}
}

// TestPublishOnForgottenConnection has a firewall that forgets the connection of a publisher: one
// event may be lost, and the next ones go over another connection.
func TestPublishOnForgottenConnection(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFakeNet(t)
		f.serve("a:9090", fakeMethods{})
		var first atomic.Pointer[forgettableConn]
		dial := func(ctx context.Context, network, address string) (net.Conn, error) {
			conn, err := f.Dial(ctx, network, address)
			if err != nil {
				return nil, err
			}
			c := &forgettableConn{conn, new(atomic.Bool)}
			first.CompareAndSwap(nil, c)
			return c, nil
		}
		c, err := NewClient([]string{"a"}, ClientOptions{Proxy: core.ProxyOptions{Dial: dial}})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		if err := c.Publish(t.Context(), "t", 1); err != nil {
			t.Fatal(err)
		}
		first.Load().forgotten.Store(true)
		began := time.Now()
		checkOutcome(t, "the event under way", c.Publish(t.Context(), "t", 2), core.CallUnknown, nil)
		if err := c.Publish(t.Context(), "t", 3); err != nil {
			t.Errorf("the next event: %v", err)
		}
		if took := time.Since(began); took > defaultSilenceTimeout+time.Second {
			t.Errorf("it took %v until events were published again, want about %v", took, defaultSilenceTimeout)
		}
	})
}

// forgettableConn loses what is written once it is forgotten.
type forgettableConn struct {
	net.Conn
	forgotten *atomic.Bool
}

func (c *forgettableConn) Write(b []byte) (int, error) {
	if c.forgotten.Load() {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

// A new leader keeps a subscriber's events for three seconds.
func TestSubscriberPassesSilentAddresses(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		direct, _ := startBroker(t)
		var elected atomic.Bool
		dial := func(ctx context.Context, network, address string) (net.Conn, error) {
			if strings.HasPrefix(address, "gone") {
				<-ctx.Done()
				return nil, ctx.Err()
			}
			if !elected.Load() {
				return nil, net.ErrClosed
			}
			return direct.opts.Proxy.Dial(ctx, network, address)
		}
		c, err := NewClient([]string{"gone1", "gone2", "gone3", "n1"}, ClientOptions{Proxy: core.ProxyOptions{Dial: dial}})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		for i := range 30 {
			election := time.Duration(i) * 200 * time.Millisecond
			elected.Store(false)
			time.AfterFunc(election, func() { elected.Store(true) })
			start := time.Now().Add(election)
			s, err := c.SubscribeDurable(t.Context(), "t", "workers", DurableOptions{})
			if err != nil || time.Since(start) > 2*time.Second {
				t.Fatalf("got %v after %v, want a subscription within 2s of the election", err, time.Since(start))
			}
			s.Close()
		}
	})
}
