package conductor

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

// A client learns an object's methods and contracts in the handshake, but its connection to a node
// outlives upgrades of the members.  So each node polls the interface of the objects that native
// clients use, and makes those with an outdated one reconnect.  Safety does not depend on that: see
// [errNotReadOnly].
const interfacePoll = time.Second

// interfaceWatch has the native clients of one object at this node.
type interfaceWatch struct {
	stop    context.CancelFunc
	clients map[*client]core.Metadata // the interface that each got in its handshake; guarded by Service.mu
}

// The number of a requestMetadata says what the leader does while the object has no member.
const (
	alwaysWait = 0 // the leader waits up to memberTimeout for a member
	// refuseInOutage fails at once if the object has been without members for memberTimeout, as a call
	// does.  Clients that fail over give up a handshake early, and would otherwise blame the nodes.
	refuseInOutage = 1
)

// interfaceOf asks the leader what the members of an object offer.
func (s *Service) interfaceOf(ctx context.Context, object string, withoutMember uint64) (offered core.Metadata, err error) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	t, ok := s.cluster.LocalView().Topic(topicOf(object))
	if !ok {
		return offered, unknownObject(object)
	}
	answer, err := s.callLeader(ctx, &leaderRequest{kind: requestMetadata, object: object, created: t.Created, number: withoutMember})
	if err != nil {
		return offered, fmt.Errorf("no member of %s can be reached: %w", object, err)
	}
	if err := json.Unmarshal(answer, &offered); err != nil {
		return offered, fmt.Errorf("conductor: what %s offers: %w", object, err)
	}
	return offered, nil
}

func (s *Service) watchInterface(c *client) {
	s.mu.Lock()
	defer s.mu.Unlock()
	w := s.watches[c.object]
	if w == nil {
		ctx, stop := context.WithCancel(s.retryCtx)
		w = &interfaceWatch{stop: stop, clients: make(map[*client]core.Metadata)}
		s.watches[c.object] = w
		s.late.Go(func() { s.pollInterface(ctx, c.object, w) })
	}
	w.clients[c] = c.offered
}

func (s *Service) unwatchInterface(c *client) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if w := s.watches[c.object]; w != nil {
		delete(w.clients, c)
		if len(w.clients) == 0 {
			w.stop()
			delete(s.watches, c.object)
		}
	}
}

func (s *Service) pollInterface(ctx context.Context, object string, w *interfaceWatch) {
	for deadline.Sleep(ctx, interfacePoll) {
		s.mu.Lock()
		clients := maps.Clone(w.clients) // clients that connect later may know a newer interface than this poll
		s.mu.Unlock()
		now, err := s.interfaceOf(ctx, object, alwaysWait)
		if err != nil {
			continue
		}
		for c, known := range clients {
			if !slices.Equal(known.Methods, now.Methods) || !slices.Equal(known.Oneway, now.Oneway) || !slices.Equal(known.Attrs, now.Attrs) || !maps.Equal(known.Contracts, now.Contracts) {
				c.retire()
			}
		}
	}
}

// retire marks a client's interface as outdated.  It closes the connection if that has been idle since
// the last call of retire, unless a one-way call might be under way, which would be lost.
func (c *client) retire() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.outdated && !c.used && !c.sendsOneway {
		c.visitor.Disconnect()
	}
	c.outdated, c.used = true, c.busy
}

// beginCall marks the connection as busy until endCall, and reports whether its interface is outdated.
func (c *client) beginCall(oneway bool) (outdated bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.busy, c.used = true, true
	c.sendsOneway = c.sendsOneway || oneway
	return c.outdated
}

func (c *client) endCall() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.busy = false
}

// errReconnect ends the connection, so that the client retries with the present interface.
func (c *client) errReconnect() error {
	return notRun(python.ConnectionClosedError.New("the methods of %s have changed: connect again", c.object))
}
