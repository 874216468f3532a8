package console

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

// Traffic holds a node's counters since it started.
type Traffic struct {
	Answered    Calls // calls served by the node's own objects
	Passed      Calls // calls forwarded to other servers
	Connections int   // current client connections
	Methods     []MethodCalls
}

// Calls counts calls.
type Calls struct {
	Count  uint64
	Failed uint64 // calls without a reply; an exception is a reply
	// Took is a latency histogram, not cumulative: Took[i] counts the calls that took longer than
	// Bounds[i-1] and at most Bounds[i].  The last bucket counts those above all [Bounds].
	Took [len(Bounds) + 1]uint64
}

// Bounds are the upper bounds of the latency histogram's buckets.
var Bounds = [16]time.Duration{
	100 * time.Microsecond, 250 * time.Microsecond, 500 * time.Microsecond,
	time.Millisecond, 2500 * time.Microsecond, 5 * time.Millisecond, 10 * time.Millisecond, 25 * time.Millisecond, 50 * time.Millisecond,
	100 * time.Millisecond, 250 * time.Millisecond, 500 * time.Millisecond, time.Second, 2500 * time.Millisecond, 5 * time.Second, 10 * time.Second,
}

// MethodCalls counts the calls of a method.
type MethodCalls struct {
	Object, Method string
	Count, Failed  uint64
	Time           time.Duration // total duration of the calls
}

func (c *Calls) minus(before *Calls) Calls {
	d := Calls{Count: c.Count - before.Count, Failed: c.Failed - before.Failed}
	for i := range d.Took {
		d.Took[i] = c.Took[i] - before.Took[i]
	}
	return d
}

func (c *Calls) add(more *Calls) {
	c.Count, c.Failed = c.Count+more.Count, c.Failed+more.Failed
	for i := range c.Took {
		c.Took[i] += more.Took[i]
	}
}

// quantile estimates a latency quantile, by linear interpolation within a bucket.
func (c *Calls) quantile(q float64) (time.Duration, bool) {
	var all uint64
	for _, n := range c.Took {
		all += n
	}
	if all == 0 {
		return 0, false
	}
	want, below, lower := q*float64(all), 0., time.Duration(0)
	for i, upper := range Bounds {
		if n := float64(c.Took[i]); n > 0 && below+n >= want {
			return lower + time.Duration(float64(upper-lower)*(want-below)/n), true
		}
		below, lower = below+float64(c.Took[i]), upper
	}
	return Bounds[len(Bounds)-1], true
}

const (
	span        = 30 * time.Minute // retention of samples
	sampleEvery = time.Second
	maxSamples  = int(span / sampleEvery)
	recently    = 5 * time.Second // window of the current rate
	busyEvery   = 10 * time.Second
	busyFor     = time.Minute
	maxBusy     = 12 // methods that are shown
)

// sample is the traffic of one second.
type sample struct {
	at               time.Time // end of the sample
	took             time.Duration
	answered, passed compactCalls
}

// compactCalls is a Calls for one second, in less memory.
type compactCalls struct {
	count, failed uint32
	took          [len(Bounds) + 1]uint32
}

func shrink(c Calls) compactCalls {
	s := compactCalls{count: uint32(c.Count), failed: uint32(c.Failed)}
	for i, n := range c.Took {
		s.took[i] = uint32(n)
	}
	return s
}

func (s *compactCalls) addTo(c *Calls) {
	c.Count, c.Failed = c.Count+uint64(s.count), c.Failed+uint64(s.failed)
	for i, n := range s.took {
		c.Took[i] += uint64(n)
	}
}

// recorder retains samples.  They take about 300 kB.
type recorder struct {
	mu          sync.Mutex // guards what follows
	samples     []sample   // a ring buffer; the oldest sample is at next
	next        int
	last        Traffic
	lastAt      time.Time
	methods     []methodCount // the oldest first
	connections int
}

// methodCount is a snapshot of the per-method counters.
type methodCount struct {
	at      time.Time
	methods []MethodCalls
}

// record takes samples until ctx ends.
func (p *Page) record(ctx context.Context) {
	for {
		p.traffic.take(time.Now(), p.opts.Traffic())
		if !deadline.WaitTick(ctx, sampleEvery) {
			return
		}
	}
}

func (r *recorder) take(at time.Time, t Traffic) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.lastAt.IsZero() {
		s := sample{at, at.Sub(r.lastAt), shrink(t.Answered.minus(&r.last.Answered)), shrink(t.Passed.minus(&r.last.Passed))}
		if len(r.samples) < maxSamples {
			r.samples = append(r.samples, s)
		} else {
			r.samples[r.next] = s
			r.next = (r.next + 1) % maxSamples
		}
	}
	if n := len(r.methods); n == 0 || at.Sub(r.methods[n-1].at) >= busyEvery {
		r.methods = append(r.methods, methodCount{at, t.Methods})
		for len(r.methods) > 2 && at.Sub(r.methods[1].at) >= busyFor {
			r.methods = slices.Delete(r.methods, 0, 1)
		}
	}
	r.last, r.lastAt, r.connections = t, at, t.Connections
}

// since calls f with the samples after a time, the oldest first.
func (r *recorder) since(t time.Time, f func(s *sample)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i := range r.samples {
		if s := &r.samples[(r.next+i)%len(r.samples)]; s.at.After(t) {
			f(s)
		}
	}
}

// now returns the current calls per second, and connections.
func (r *recorder) now() (calls float64, connections int) {
	var count uint64
	var took time.Duration
	r.since(time.Now().Add(-recently), func(s *sample) {
		count += uint64(s.answered.count) + uint64(s.passed.count)
		took += s.took
	})
	r.mu.Lock()
	defer r.mu.Unlock()
	if took == 0 {
		return 0, r.connections
	}
	return float64(count) / took.Seconds(), r.connections
}

// busyMethod is a method that was called in the last minute.
type busyMethod struct {
	Object, Method string
	Calls          float64 // calls per second
	Failed         uint64
	Mean           time.Duration
}

// busiest returns the methods with the most calls, and since when they were counted.
func (r *recorder) busiest() (list []busyMethod, since time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.methods) == 0 {
		return nil, time.Time{}
	}
	type key struct{ object, method string }
	first, elapsed := r.methods[0], r.lastAt.Sub(r.methods[0].at)
	before := make(map[key]*MethodCalls, len(first.methods))
	for i := range first.methods {
		m := &first.methods[i]
		before[key{m.Object, m.Method}] = m
	}
	for _, m := range r.last.Methods {
		if old := before[key{m.Object, m.Method}]; old != nil {
			m.Count, m.Failed, m.Time = m.Count-old.Count, m.Failed-old.Failed, m.Time-old.Time
		}
		if m.Count > 0 && elapsed > 0 {
			list = append(list, busyMethod{m.Object, m.Method, float64(m.Count) / elapsed.Seconds(), m.Failed, m.Time / time.Duration(m.Count)})
		}
	}
	slices.SortFunc(list, func(a, b busyMethod) int {
		return cmp.Or(cmp.Compare(b.Calls, a.Calls), cmp.Compare(a.Object, b.Object), cmp.Compare(a.Method, b.Method))
	})
	return list[:min(len(list), maxBusy)], first.at
}
