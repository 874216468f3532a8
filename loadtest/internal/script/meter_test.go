package script

import (
	"testing"
	"time"
)

// second describes the hundred tasks that end in one second.
type second struct {
	cpu         float64       // share of a core
	took, delay time.Duration // how long each task took, and how much of that was delay
	delayed     int           // tasks that have the delay; the others have none
}

func repeat(s second, n int) (seconds []second) {
	for range n {
		seconds = append(seconds, s)
	}
	return seconds
}

func TestShortSaturationHasATime(t *testing.T) {
	t.Parallel()
	at := func(seconds float64) time.Time { return time.UnixMilli(int64(1e3 * seconds)) }
	var m meter
	m.start()
	cpu := 0.0
	for i := range 20 {
		cpu += 0.2
		if i == 11 {
			cpu += 0.75
		}
		m.add(at(float64(i)), time.Millisecond, reply{CPU: cpu})
	}
	usage := m.usage()
	for times, want := range map[[2]float64]bool{{10, 12}: true, {10.1, 10.3}: true, {5, 10}: false, {11, 15}: false} {
		if got := usage.WasSaturated(at(times[0]), at(times[1])); got != want || usage.Saturated {
			t.Errorf("%v: got %v, and %+v", times, got, usage)
		}
	}
}

func TestSaturation(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	idle := second{cpu: 0.2, took: 5 * ms}
	busy := second{cpu: 0.95, took: 5 * ms}
	for name, c := range map[string]struct {
		seconds [][]second
		want    bool
	}{
		"idle":                        {[][]second{repeat(idle, 10)}, false},
		"a slow service":              {[][]second{repeat(second{cpu: 0.2, took: 900 * ms, delay: 5 * ms, delayed: 100}, 10)}, false},
		"a fast service":              {[][]second{repeat(second{cpu: 0.5, took: ms / 2, delay: ms / 4, delayed: 100}, 10)}, false},
		"a hiccup in every second":    {[][]second{repeat(second{cpu: 0.2, took: 100 * ms, delay: 95 * ms, delayed: 20}, 10)}, false},
		"the backlog after an outage": {[][]second{repeat(idle, 4), repeat(busy, 2), repeat(idle, 4)}, false},
		"a whole core":                {[][]second{repeat(busy, 2)}, true},
		"half a core, and no more":    {[][]second{repeat(second{cpu: 0.45, took: 30 * ms, delay: 10 * ms, delayed: 90}, 10)}, true},
		"the last step of a long run": {[][]second{repeat(idle, 60), repeat(busy, 3)}, true},
	} {
		var m meter
		m.start()
		now, cpu := time.Unix(0, 0), 7.0
		m.add(now, ms, reply{CPU: cpu})
		for _, part := range c.seconds {
			for _, s := range part {
				for i := range 100 {
					now = now.Add(10 * ms)
					cpu += s.cpu / 100
					inside := s.took
					if i < s.delayed {
						inside -= s.delay
					}
					m.add(now, s.took, reply{Seconds: inside.Seconds(), CPU: cpu})
				}
			}
		}
		if got := m.usage(); got.Saturated != c.want {
			t.Errorf("%s: %+v, want saturated %v", name, got, c.want)
		}
	}
}
