package chaos

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
	"github.com/pyro-cluster/pyro-cluster/internal/spawn"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

var soakFull = flag.Bool("chaos.soak", false, "have TestSoak use 10,000 topics for -chaos.duration, in place of a few for some seconds")

// soak is how much TestSoak does.
type soak struct {
	topics int           // with a subscription each; every tenth subscriber is slow
	keep   time.Duration // how long the topics keep events
	rate   int           // events a second
	sample time.Duration // between two looks at the nodes
	last   time.Duration
	spare  int64 // bytes that a node may need more, since the collector and snapshots come when they come
}

// footprint is what a node needs.
type footprint struct{ memory, disk int64 }

// TestSoak has topics, subscriptions, names and groups come and go for long.  What the nodes need
// must not grow once the topics have as many events as they keep.
func TestSoak(t *testing.T) {
	s := soak{topics: 100, keep: time.Second, rate: 200, sample: time.Second, last: 9 * time.Second, spare: 64 << 20}
	if *soakFull {
		s = soak{topics: 10_000, keep: 5 * time.Minute, rate: 40, sample: 30 * time.Second, last: *randomDuration, spare: 16 << 20}
	} else {
		t.Parallel()
	}
	c := &churn{soak: s, Cluster: start(t, &spawn.Cluster{Program: e2e.Program(t), Dir: t.TempDir(), Profile: *randomProfile})}
	c.ns = connect(t, c.Addresses())
	defer c.ns.Close()
	c.fillHistory(t)
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	c.start(ctx, t, &running)

	var seen []footprint
	for began := time.Now(); time.Since(began) < s.last && !t.Failed(); {
		time.Sleep(s.sample)
		var most footprint
		for i := range c.Size() {
			most = most.or(footprintOf(t, c.PID(i), c.DataDir(i)))
		}
		seen = append(seen, most)
		t.Logf("after %v: %d events published, %d acknowledged; no node needs more than %v", time.Since(began).Round(time.Second),
			c.published.Load(), c.acked.Load(), most)
	}
	if n := c.acked.Load(); n < c.published.Load()/2 {
		t.Errorf("%d of %d events were acknowledged, want most", n, c.published.Load())
	}
	evaluateSoak(t, seen, s.spare)
}

// evaluateSoak compares the most that a node needed in the last third of the time with the most that
// one needed in the second.
func evaluateSoak(t *testing.T, seen []footprint, spare int64) {
	t.Helper()
	most := func(looks []footprint) (m footprint) {
		for _, f := range looks {
			m = m.or(f)
		}
		return m
	}
	third := len(seen) / 3
	before, after := most(seen[third:2*third]), most(seen[2*third:])
	if after.memory > before.memory*11/10+spare || after.disk > before.disk*11/10+spare {
		t.Errorf("a node needs %v in the last third of the time, %v in the second", after, before)
	}
}

func (f footprint) or(g footprint) footprint {
	return footprint{max(f.memory, g.memory), max(f.disk, g.disk)}
}

func (f footprint) String() string {
	return fmt.Sprintf("%d MB of memory and %d MB of disk", f.memory>>20, f.disk>>20)
}

func footprintOf(t *testing.T, pid int, dir string) (f footprint) {
	t.Helper()
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		t.Fatal(err)
	}
	_, rest, _ := bytes.Cut(status, []byte("VmRSS:"))
	if _, err := fmt.Sscan(string(rest), &f.memory); err != nil {
		t.Fatal(err)
	}
	f.memory <<= 10
	err = filepath.WalkDir(dir, func(_ string, e fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrNotExist) { // it was removed meanwhile
			return nil
		}
		if err != nil || e.IsDir() {
			return err
		}
		if info, err := e.Info(); err == nil {
			f.disk += info.Size()
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return f
}

// churn makes things come and go.
type churn struct {
	soak
	*spawn.Cluster
	ns               *naming.Client
	published, acked atomic.Int64
}

var soakURI = python.URI{Protocol: "PYRO", Object: "o", Host: "localhost", Port: 1}

// fillHistory makes the 50,000 changes of names that nodes remember, so that these do not grow
// later.
func (c *churn) fillHistory(t *testing.T) {
	t.Helper()
	entries := make([]naming.Entry, 1000)
	for i := range entries {
		entries[i] = naming.Entry{Name: fmt.Sprint("soak.", i), URI: soakURI}
	}
	for range 51 {
		if err := c.ns.RegisterAll(t.Context(), entries, false); err != nil {
			t.Fatal(err)
		}
	}
}

func topicName(i int) string { return fmt.Sprint("soak.", i) }

// start makes the topics, and lets subscribers and publishers work until ctx ends.
func (c *churn) start(ctx context.Context, t *testing.T, running *sync.WaitGroup) {
	t.Helper()
	const perClient = 500
	var made sync.WaitGroup
	for first := 0; first < c.topics; first += perClient {
		client := connectEvents(t, c.Addresses()...)
		t.Cleanup(func() { client.Close() })
		made.Go(func() {
			for i := first; i < min(first+perClient, c.topics); i++ {
				if err := client.CreateTopic(t.Context(), topicName(i), events.TopicOptions{Keep: c.keep}); err != nil {
					t.Errorf("make topic %d: %v", i, err)
					return
				}
				s, err := subscribeSoak(t.Context(), client, i) // one after the other: 10,000 at once take their time
				if err != nil {
					t.Errorf("subscribe to topic %d: %v", i, err)
					return
				}
				running.Go(func() { c.subscribe(ctx, t, client, i, s) })
			}
		})
	}
	made.Wait()
	client := connectEvents(t, c.Addresses()...)
	t.Cleanup(func() { client.Close() })
	each := func(pause time.Duration, do func(ctx context.Context) error) {
		running.Go(func() {
			pace := time.NewTicker(pause)
			defer pace.Stop()
			for ctx.Err() == nil {
				call, cancel := context.WithTimeout(context.WithoutCancel(ctx), chaosTimeout)
				if err := do(call); err != nil {
					t.Error(err)
				}
				cancel()
				<-pace.C
			}
		})
	}
	const publishers = 4
	for range publishers {
		each(publishers*time.Second/time.Duration(c.rate), func(ctx context.Context) error {
			_, err := client.Append(ctx, topicName(rand.IntN(c.topics)), events.NewEvent{Message: make([]byte, rand.IntN(4<<10))})
			if errors.Is(err, events.ErrUnknownTopic) { // it is being made anew
				return nil
			}
			c.published.Add(1)
			return err
		})
	}
	each(time.Second, func(ctx context.Context) error { // its subscriber begins anew as well
		name := topicName(rand.IntN(c.topics))
		_, err := client.RemoveTopic(ctx, name)
		return errors.Join(err, client.CreateTopic(ctx, name, events.TopicOptions{Keep: c.keep}))
	})
	each(250*time.Millisecond, func(ctx context.Context) error {
		name := fmt.Sprint("soak.name.", rand.IntN(1000))
		err := c.ns.Register(ctx, name, soakURI, naming.RegisterOptions{Tags: []string{fmt.Sprint("tag", rand.IntN(100))}})
		_, removed := c.ns.Remove(ctx, fmt.Sprint("soak.name.", rand.IntN(1000)))
		return errors.Join(err, removed)
	})
	each(time.Second, func(ctx context.Context) error { // a client of its own has a session of its own
		ns, err := naming.NewClient(slices.Clone(c.Addresses()), naming.ClientOptions{})
		if err != nil {
			return err
		}
		defer ns.Close()
		member, err := ns.Join(ctx, "soak.group", soakURI, naming.JoinOptions{})
		if err != nil {
			return err
		}
		_, err = ns.Leave(ctx, "soak.group", member)
		return err
	})
}

func subscribeSoak(ctx context.Context, c *events.Client, topic int) (*events.DurableSubscription, error) {
	return c.SubscribeDurable(ctx, topicName(topic), "soak", events.DurableOptions{})
}

// subscribe takes the events of a topic until ctx ends.  One in ten subscribers needs as long for
// an event as the topic keeps it.
func (c *churn) subscribe(ctx context.Context, t *testing.T, client *events.Client, topic int, s *events.DurableSubscription) {
	for {
		for e, err := range s.All(ctx) {
			if err != nil {
				break
			}
			if topic%10 == 0 {
				select {
				case <-time.After(c.keep):
				case <-ctx.Done():
				}
			}
			if s.Ack(ctx, e) == nil {
				c.acked.Add(1)
			}
		}
		s.Close()
		err := events.ErrUnknownTopic // until somebody has made it anew, and a node answers
		for (errors.Is(err, events.ErrUnknownTopic) || errors.Is(err, context.DeadlineExceeded)) && ctx.Err() == nil {
			time.Sleep(100 * time.Millisecond)
			s, err = subscribeSoak(ctx, client, topic)
		}
		if ctx.Err() != nil {
			return
		}
		if err != nil {
			t.Errorf("subscribe to topic %d: %v", topic, err)
			return
		}
	}
}
