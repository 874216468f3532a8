package nodemetrics

import (
	"fmt"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pyro-cluster/pyro-cluster/cluster"
	"github.com/pyro-cluster/pyro-cluster/events/broker"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

func mustApply(t *testing.T, s *broker.Standalone, commands ...fsm.Command) {
	t.Helper()
	for _, c := range commands {
		if r, err := s.Apply(t.Context(), c); err != nil || r.Code != fsm.OK {
			t.Fatalf("command %v of %q: got %+v, %v", c.Kind, c.Name, r, err)
		}
	}
}

func appendTo(topic string, sizes ...int) fsm.Command {
	c := fsm.Command{Kind: fsm.KindAppend, Name: topic}
	for _, size := range sizes {
		c.Events = append(c.Events, fsm.NewEvent{Data: make([]byte, size)})
	}
	return c
}

// standalone is a source of figures without any of raft but the state.
type standalone struct {
	*broker.Standalone
	state string
}

func (s standalone) Stats() cluster.Stats { return cluster.Stats{State: s.state} }

// count returns how many series a metric has, and their sum.
func count(got map[string]float64, name string) (series int, sum float64) {
	for key, v := range got {
		if strings.HasPrefix(key, name+"{") {
			series, sum = series+1, sum+v
		}
	}
	return series, sum
}

// TestManyTopics: however many topics there are, the largest have series of their own, and the rest
// has one.
func TestManyTopics(t *testing.T) {
	t.Parallel()
	s := broker.NewStandalone(nil)
	for i := range 1000 {
		name := fmt.Sprintf("t%d", i)
		mustApply(t, s, fsm.Command{Kind: fsm.KindPutTopic, Name: name}, appendTo(name, 10, 10))
	}
	for _, name := range []string{other, "not \xff UTF-8"} { // would be labels that exist, or cannot
		mustApply(t, s, fsm.Command{Kind: fsm.KindPutTopic, Name: name}, appendTo(name, 4<<20))
	}
	mustApply(t, s, appendTo("t900", 2<<20), fsm.Command{Kind: fsm.KindDiskFull, Node: fsm.Node{ID: "n2"}})
	reg := prometheus.NewPedanticRegistry()
	m, err := New(reg, func() bool { return true })
	if err != nil {
		t.Fatal(err)
	}
	m.Follow(standalone{s, "follower"})
	got := gather(t, reg)
	if got["pyro_topics"] != 1002 || got["pyro_topics_full"] != 1 {
		t.Errorf("got %v topics, full: %v; want 1002, full", got["pyro_topics"], got["pyro_topics_full"])
	}
	var bytes uint64
	for topic := range s.LocalView().Topics("") {
		bytes += topic.Bytes
	}
	if series, sum := count(got, "pyro_topic_bytes"); series != maxSeries+1 || sum != float64(bytes) {
		t.Errorf("bytes: got %d series with %v in all, want %d with %d", series, sum, maxSeries+1, bytes)
	}
	if series, sum := count(got, "pyro_topic_events"); series != maxSeries+1 || sum != 2003 {
		t.Errorf("events: got %d series with %v in all, want %d with 2003", series, sum, maxSeries+1)
	}
	for name, want := range map[string]float64{"t900": 3, "t0": 2, "t18": 2, other: 2003 - 3 - 19*2} { // the largest, and the oldest
		if v := got["pyro_topic_events{topic="+name+"}"]; v != want {
			t.Errorf("events of %s: got %v, want %v", name, v, want)
		}
	}
}
