package monitor

import (
	"context"
	"encoding/json"
	"errors"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/naming"
)

const (
	question   = "monitor conditions" // the answer is a JSON list of [naming.Condition]
	askTimeout = 2 * time.Second      // the same timeout as for a node's health check
)

// messageFunc is the type of cluster.Options.Message.
type messageFunc = func(ctx context.Context, from string, body []byte) ([]byte, error)

// Message answers the monitors of other nodes, and passes all other messages to others.
func (m *Monitor) Message(others messageFunc) messageFunc {
	return func(ctx context.Context, from string, body []byte) ([]byte, error) {
		latest := m.latest.Load()
		switch {
		case string(body) != question && string(body) != roomQuestion:
			return others(ctx, from, body)
		case latest == nil:
			return nil, errors.New("monitor: this node is starting")
		case string(body) == roomQuestion:
			return json.Marshal(roomIn(latest.node.Stats()))
		}
		return json.Marshal(m.Local())
	}
}

// Conditions implements [nameserver.Diagnoser].  It asks the other nodes because a client may reach
// only this one, as through a load balancer, while only the leader knows about objects.
func (m *Monitor) Conditions(ctx context.Context) (conditions []naming.Condition, checked []string) {
	r := m.latest.Load()
	if r == nil {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	conditions, checked = m.Local(), []string{r.node.ID()}
	var mu sync.Mutex // guards the results
	var asking sync.WaitGroup
	for _, peer := range r.node.LocalView().Nodes() {
		if peer.ID == r.node.ID() {
			continue
		}
		asking.Go(func() {
			var theirs []naming.Condition
			body, err := r.node.Send(ctx, peer.ID, []byte(question))
			if err != nil || json.Unmarshal(body, &theirs) != nil {
				return // the peer is down or too old to have a monitor, so it is left out of checked
			}
			mu.Lock()
			defer mu.Unlock()
			conditions, checked = append(conditions, theirs...), append(checked, peer.ID)
		})
	}
	asking.Wait()
	return conditions, checked
}
