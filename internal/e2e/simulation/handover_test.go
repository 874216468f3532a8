package simulation

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

const handoverTimeout = 8 * time.Second

// workLog records when the members of a group run calls.
type workLog struct {
	mu       sync.Mutex // guards what follows
	running  map[string]int
	began    map[string]time.Time // the first call of each member
	overlaps int                  // calls that began while another member ran one
}

// worker is the object of one member.
type worker struct {
	name string
	log  *workLog
}

func (w worker) Work(seconds float64) string {
	w.log.note(w.name, 1)
	defer w.log.note(w.name, -1)
	time.Sleep(time.Duration(seconds * float64(time.Second)))
	return w.name
}

func (l *workLog) note(name string, change int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.running[name] += change
	for other, calls := range l.running {
		if change > 0 && other != name && calls > 0 {
			l.overlaps++
		}
	}
	if l.began[name].IsZero() {
		l.began[name] = time.Now()
	}
}

// pair is an active/standby group under load.
type pair struct {
	*testbed
	work      workLog
	old, next *groupServer
	isUnready atomic.Bool // the old member fails its health check
	proxy     *failover.Proxy
	failures  atomic.Int64
}

func startPair(t *testing.T, dir string) *pair {
	p := &pair{testbed: startTestbed(t, newDice(1), dir, 1)}
	p.work.running, p.work.began = map[string]int{}, map[string]time.Time{}
	opts := naming.ServeOptions{Group: &naming.JoinOptions{Primary: true}, ShutdownTimeout: handoverTimeout}
	checked := opts
	checked.Health = func(context.Context) error {
		if p.isUnready.Load() {
			return errors.New("unready")
		}
		return nil
	}
	p.old = p.serve("127.0.5.1", "pair", worker{"old", &p.work}, checked)
	p.next = p.serve("127.0.5.2", "pair", worker{"new", &p.work}, opts)
	p.proxy = failover.New("pair", p.admin, failover.Options{Proxy: p.config.Proxy, CallTimeout: time.Minute})
	t.Cleanup(func() { p.proxy.Close() })
	p.background(func(ctx context.Context) {
		for deadline.Sleep(ctx, 20*time.Millisecond) {
			p.call(0.05)
		}
	})
	time.Sleep(time.Second)
	return p
}

func (p *pair) call(seconds float64) {
	if err := p.proxy.Call(context.Background(), "work", nil, seconds); err != nil {
		p.log.Warn("a call has failed", "err", err)
		p.failures.Add(1)
	}
}

func (p *pair) drain() {
	_, err := p.admin.SetDrained(p.t.Context(), "pair", p.old.uri.String(), true)
	p.must("drain", err)
}

// takeover makes a change, and returns how much later the new member began its first call.
func (p *pair) takeover(change func(*pair)) (took time.Duration, overlaps int) {
	time.Sleep(100 * time.Millisecond) // for a call that was just made to arrive
	changed := time.Now()
	change(p)
	time.Sleep(3 * handoverTimeout)
	p.work.mu.Lock()
	defer p.work.mu.Unlock()
	if p.work.began["new"].IsZero() {
		p.t.Fatal("the standby has not taken over")
	}
	return p.work.began["new"].Sub(changed), p.work.overlaps
}

// TestHandover checks that an active/standby group has one active member in every planned change.
func TestHandover(t *testing.T) {
	planned := map[string]func(*pair){
		"shutdown": func(p *pair) { p.old.stop() },
		"drain":    (*pair).drain,
		"unready":  func(p *pair) { p.isUnready.Store(true) },
		"removal": func(p *pair) {
			_, err := p.admin.Leave(p.t.Context(), "pair", p.old.uri.String())
			p.must("leave", err)
		},
	}
	for name, change := range planned {
		inBubble(t, name, func(t *testing.T, dir string) {
			p := startPair(t, dir)
			go p.call(6)
			took, overlaps := p.takeover(change)
			if overlaps > 0 || p.failures.Load() > 0 || took > 7*time.Second {
				t.Errorf("the standby began after %v, %d calls overlapped, and %d failed", took, overlaps, p.failures.Load())
			}
		})
	}

	// The second member loses the role while it still holds calls back for the first.
	second := map[string]func(*pair){
		"shutdown": func(p *pair) { p.next.stop() },
		"drain": func(p *pair) {
			_, err := p.admin.SetDrained(p.t.Context(), "pair", p.next.uri.String(), true)
			p.must("drain", err)
		},
	}
	for name, change := range second {
		inBubble(t, "drain-then-"+name, func(t *testing.T, dir string) {
			p := startPair(t, dir)
			opts := naming.ServeOptions{Group: &naming.JoinOptions{Primary: true}, ShutdownTimeout: handoverTimeout}
			p.serve("127.0.5.3", "pair", worker{"third", &p.work}, opts)
			go p.call(3)
			began := time.Now()
			_, overlaps := p.takeover(func(p *pair) {
				p.drain()
				time.Sleep(time.Second)
				change(p)
			})
			p.work.mu.Lock()
			defer p.work.mu.Unlock()
			if took := p.work.began["third"].Sub(began); took < 0 || took > 5*time.Second || overlaps > 0 || p.failures.Load() > 0 {
				t.Errorf("the third member began after %v, %d calls overlapped, and %d failed", took, overlaps, p.failures.Load())
			}
		})
	}

	inBubble(t, "oneway", func(t *testing.T, dir string) {
		p := startPair(t, dir)
		p.must("oneway", p.proxy.CallOneway(t.Context(), "work", 6))
		if _, overlaps := p.takeover((*pair).drain); overlaps > 0 {
			t.Errorf("%d calls overlapped", overlaps)
		}
	})

	inBubble(t, "beyond-the-timeout", func(t *testing.T, dir string) {
		p := startPair(t, dir)
		go p.call(20)
		took, _ := p.takeover((*pair).drain)
		if took < handoverTimeout-time.Second || took > handoverTimeout+time.Second || p.failures.Load() > 0 {
			t.Errorf("the standby began after %v, want about %v, and %d calls failed", took, handoverTimeout, p.failures.Load())
		}
	})

	inBubble(t, "crash", func(t *testing.T, dir string) {
		p := startPair(t, dir)
		if took, _ := p.takeover(func(p *pair) { p.old.sockets.Kill() }); took > 1500*time.Millisecond {
			t.Errorf("the standby began after %v", took)
		}
	})

	inBubble(t, "crash-while-draining", func(t *testing.T, dir string) {
		p := startPair(t, dir)
		go p.call(20)
		took, _ := p.takeover(func(p *pair) {
			go p.old.stop()
			time.Sleep(time.Second)
			p.old.sockets.Kill()
		})
		if took > 5*time.Second {
			t.Errorf("the standby began after %v", took)
		}
	})

	inBubble(t, "stock-client", func(t *testing.T, dir string) {
		p := startPair(t, dir)
		opts := core.ProxyOptions{Dial: p.config.Proxy.Dial, Plain: true, Resolver: p.admin}
		stock := core.NewProxy(python.URI{Protocol: "PYRONAME", Object: "pair"}, opts)
		defer stock.Close()
		p.must("call before the drain", stock.Call(t.Context(), "work", nil, 0))
		p.takeover((*pair).drain)

		var member string
		p.eventually("call after the drain", func(ctx context.Context) error { return stock.Call(ctx, "work", &member, 0) })
		if member != "new" {
			t.Errorf("a connected client still calls the %s member", member)
		}
		direct := core.NewProxy(p.old.uri, p.config.Proxy)
		defer direct.Close()
		p.must("call by the old member's own URI", direct.Call(t.Context(), "work", nil, 0))
	})
}
