package conductor

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/pipeline"
)

func TestHeldRepliesKeepTheirServiceTimes(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	type arrival struct{ after, stated, want time.Duration }
	for name, replies := range map[string][]arrival{
		"none is held":             {{3 * ms, 0, 3 * ms}, {ms, 0, ms}},
		"all arrive together":      {{9 * ms, ms, ms}, {0, 3 * ms, 3 * ms}, {0, 0, 5 * ms}},
		"held behind a slow call":  {{200 * ms, ms, ms}, {801 * ms, 0, time.Second}},
		"the stated time is wrong": {{2 * ms, time.Hour, 2 * ms}, {ms, 0, ms}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := &memberConn{since: time.Now()}
				for i, r := range replies {
					time.Sleep(r.after)
					if got := l.answered(&pipeline.Reply{ServiceTime: r.stated}); got != r.want {
						t.Errorf("reply %d: got %v, want %v", i, got, r.want)
					}
				}
			})
		})
	}
}

// holdingConn makes a server announce held replies, and delays each reply as its kernel might.
type holdingConn struct {
	net.Conn
	isGreeted bool
}

func (c *holdingConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if err != nil {
		return n, err
	}
	if c.isGreeted {
		time.Sleep(200 * time.Millisecond)
		return n, nil
	}
	c.isGreeted = true
	greeting, err := pipeline.Annotate(b[:n], "PCST", nil)
	return copy(b, greeting), err
}

func TestSkipSparesCallWhoseReplyIsHeld(t *testing.T) {
	withTills(t, "p q", func(w *tills) {
		e := startEngineWith(w, 1, func(opts *Options) {
			opts.Proxy.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
				conn, err := w.dial(ctx, network, address)
				return &holdingConn{Conn: conn}, err
			}
		})
		defer e.stop()
		e.want(e.message("add", 0), 0)
		time.Sleep(10 * time.Second)

		skipped := make(chan error)
		go func() {
			time.Sleep(1100 * time.Millisecond) // The call has taken a second.
			_, err := e.skip(w.Context())
			skipped <- err
		}()
		e.want(e.message("slowly", 1), 1)
		if err := <-skipped; err != errNothingToSkip {
			t.Errorf("skip: got %v, want %v", err, errNothingToSkip)
		}
	})
}
