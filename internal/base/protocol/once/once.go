// Package once deduplicates calls by their idempotency keys.  Every [core.Daemon] uses it for
// methods with the contract [expose.Once].
//
// An agent whose host has died restarts on another one, and repeats calls with the same keys.  A
// repeated call gets the first result.  A call below the session's floor is rejected, because it
// comes from a host that has lost the agent.
package once

import (
	"container/list"
	"context"
	"encoding/binary"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/errcode"
)

// The limits of a [Memory].
const (
	idle        = time.Hour // retention of a session after its last call
	maxSessions = 100_000   // an agent has one session for each method that it calls
	maxBytes    = 64 << 20  // total size of the stored results
)

// Annotation is the id of the annotation with a call's idempotency key: session, sequence number
// and floor, big-endian.
const Annotation = "PCSQ"

// Number is an idempotency key.  It is unique to a call, and the same in each attempt.
type Number struct {
	Session  [16]byte // random
	Sequence uint64   // position of the call in its session, from 1
	Floor    uint64   // calls of the session with lower numbers are never sent again
}

const numberBytes = len(Number{}.Session) + 8 + 8

// Parse reads an annotation.
func Parse(data []byte) (n Number, err error) {
	if len(data) != numberBytes {
		return n, python.ProtocolError.New("annotation %s has %d bytes, want %d", Annotation, len(data), numberBytes)
	}
	rest := data[copy(n.Session[:], data):]
	n.Sequence, n.Floor = binary.BigEndian.Uint64(rest), binary.BigEndian.Uint64(rest[8:])
	return n, nil
}

// Memory holds the results of an object's calls by idempotency key.  The zero value is ready, and
// safe for concurrent use.
type Memory struct {
	mu       sync.Mutex // guards what follows
	sessions map[[16]byte]*list.Element
	order    list.List // *session values, the least recently used first
	bytes    int       // total size of the results of all sessions
}

type session struct {
	id    [16]byte
	used  time.Time
	floor uint64 // calls with lower numbers are refused
	calls map[uint64]*result
	bytes int // total size of the results in calls
}

// result is the outcome of a call. done is closed once value and err are set.
type result struct {
	done  chan struct{}
	value []byte // encoded, since the object may change what it has returned
	err   error
	bytes int // size of value, or 0 until count has run; guarded by Memory.mu
}

// Run returns the result of the call whose idempotency key is in number, the data of [Annotation].
// It runs method only if the key is new.
func (m *Memory) Run(ctx context.Context, number []byte, method func(context.Context) (any, error)) (any, error) {
	n, err := Parse(number)
	if err != nil {
		return nil, err
	}
	r, isNew, err := m.begin(n, time.Now())
	if err != nil {
		return nil, err
	}
	if isNew {
		r.finish(ctx, method)
		m.count(n, r)
		m.dropRefusal(n, r)
	}
	select {
	case <-r.done:
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	if r.err != nil {
		return nil, r.err
	}
	return python.Msgpack{}.ParseValue(r.value)
}

// finish runs the method.  If that panics, the first caller gets the panic from the daemon, and
// repeated calls get a RuntimeError.
func (r *result) finish(ctx context.Context, method func(context.Context) (any, error)) {
	r.err = python.RuntimeError.New("the method has panicked")
	defer close(r.done)
	// The method is not canceled with its caller, which may die and repeat the call from another
	// host.
	value, err := method(context.WithoutCancel(ctx))
	if err == nil {
		r.value, err = python.Msgpack{}.AppendValue(nil, value)
	}
	r.err = err
}

// begin returns the entry for a call's result.  If isNew, the caller must fill it in with finish.
func (m *Memory) begin(n Number, now time.Time) (r *result, isNew bool, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	s := m.sessionLocked(n.Session, now)
	if n.Floor > s.floor {
		s.floor = n.Floor
		for sequence, old := range s.calls {
			if sequence < s.floor {
				delete(s.calls, sequence)
				s.bytes, m.bytes = s.bytes-old.bytes, m.bytes-old.bytes
			}
		}
	}
	r = s.calls[n.Sequence]
	switch {
	case n.Sequence < s.floor:
		return nil, false, python.RuntimeError.New("the agent has moved on since this call")
	case r != nil:
		return r, false, nil
	case s.bytes > maxBytes:
		return nil, false, python.RuntimeError.New("the results of the agent's calls have more than %d MiB since it saved its state", maxBytes>>20)
	}
	r = &result{done: make(chan struct{})}
	s.calls[n.Sequence] = r
	return r, true, nil
}

// sessionLocked finds or creates a session, and marks it as the most recently used.
func (m *Memory) sessionLocked(id [16]byte, now time.Time) *session {
	e := m.sessions[id]
	if e == nil {
		if m.sessions == nil {
			m.sessions = make(map[[16]byte]*list.Element)
		}
		e = m.order.PushBack(&session{id: id, calls: make(map[uint64]*result)})
		m.sessions[id] = e
	}
	m.order.MoveToBack(e)
	s := e.Value.(*session)
	s.used = now
	m.forgetLocked(now)
	return s
}

// forgetLocked evicts idle sessions, and the least recently used ones beyond the limits.  The
// latest one stays.
func (m *Memory) forgetLocked(now time.Time) {
	for first := m.order.Front(); first != m.order.Back(); first = m.order.Front() {
		s := first.Value.(*session)
		if len(m.sessions) <= maxSessions && m.bytes <= maxBytes && now.Sub(s.used) < idle {
			return
		}
		m.order.Remove(first)
		delete(m.sessions, s.id)
		m.bytes -= s.bytes
	}
}

// dropRefusal forgets a call that was refused with core.Unavailable, so that a repeated call can run.
func (m *Memory) dropRefusal(n Number, r *result) {
	if _, isRefused := errcode.AsUnavailable(r.err); !isRefused {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if e := m.sessions[n.Session]; e != nil {
		if s := e.Value.(*session); s.calls[n.Sequence] == r {
			delete(s.calls, n.Sequence)
		}
	}
}

// count adds the size of a result to the totals, unless the result has already been evicted.
func (m *Memory) count(n Number, r *result) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if e := m.sessions[n.Session]; e != nil {
		if s := e.Value.(*session); s.calls[n.Sequence] == r {
			r.bytes = len(r.value)
			s.bytes, m.bytes = s.bytes+r.bytes, m.bytes+r.bytes
			m.forgetLocked(s.used)
		}
	}
}
