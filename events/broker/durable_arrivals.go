package broker

import (
	"sync"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/notify"
)

// arrivals wakes the readers that wait for new events of durable topics. The zero value is ready.
type arrivals struct {
	mu     sync.Mutex
	topics map[string]*arrival // has only the topics with waiting readers
}

type arrival struct {
	waiting int
	last    uint64           // last offset seen so far
	more    notify.Broadcast // woken at the next event, and when the topic is removed
}

// expect registers a reader of a topic. The caller must call leave.
func (a *arrivals) expect(topic string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.topics == nil {
		a.topics = map[string]*arrival{}
	}
	if a.topics[topic] == nil {
		a.topics[topic] = &arrival{}
	}
	a.topics[topic].waiting++
}

func (a *arrivals) leave(topic string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if x := a.topics[topic]; x.waiting > 1 {
		x.waiting--
	} else {
		delete(a.topics, topic)
	}
}

// next returns a channel that is closed at the next event of an expected topic. Take it before
// reading, or an event in between is missed.
func (a *arrivals) next(topic string) <-chan struct{} {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.topics[topic].more.Channel()
}

// observe handles the changes of a log entry. View returns the state after that entry.
func (a *arrivals) observe(changes []fsm.Change, view func() *fsm.View) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.topics) == 0 {
		return
	}
	for _, c := range changes {
		switch c.Kind {
		case fsm.ChangeRestored:
			for _, x := range a.topics {
				x.more.Wake()
			}
		case fsm.ChangeTopic:
			x := a.topics[c.Name]
			if x == nil {
				continue
			}
			if t, ok := view().Topic(c.Name); !ok || t.Last != x.last {
				x.last = t.Last
				x.more.Wake()
			}
		}
	}
}
