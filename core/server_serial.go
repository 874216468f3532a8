package core

import (
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/callmeta"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/errcode"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/admission"
)

// attributeLock returns the lock that a request needs, or nil.  Methods take the object's lock
// themselves, so neither they nor batches need one, whatever method name a batch's message has.
func (o *object) attributeLock(method string, flags uint16) sync.Locker {
	switch {
	case flags&wire.FlagBatch != 0:
		return nil
	case method == "__getattr__":
		return o.reading
	case method == "__setattr__":
		return o.writing
	}
	return nil
}

// enter waits for the call's turn if the object is serial, and then locks attribute unless it is
// nil.  It refuses a call that cannot finish in time.  After success the caller must call leave.
func (o *object) enter(call *servedCall, attribute sync.Locker) error {
	if o.serial == nil && attribute == nil {
		return nil
	}
	if o.serial != nil {
		if err := o.serial.enter(call); err != nil {
			return err
		}
	}
	if attribute != nil {
		attribute.Lock()
	}
	if err := call.late(); err != nil {
		if o.serial != nil {
			o.serial.ticket.Done(admission.NotRun)
		}
		o.leave(attribute)
		return err
	}
	return nil
}

func (o *object) leave(attribute sync.Locker) {
	if attribute != nil {
		attribute.Unlock()
	}
	if o.serial != nil {
		o.serial.leave()
	}
}

// How long before the end of a shutdown a Serial object refuses its waiting calls.
const (
	evictionCalls    = 2                      // leave time for this many of the object's longest calls
	evictionMinShare = 5                      // leave at least 1/5 of the shutdown's time, in case no durations are known
	evictionMaxShare = 2                      // leave at most 1/2 of the shutdown's time
	evictionMargin   = 500 * time.Millisecond // extra time for the refusals to reach their clients
)

// evictQueuesBefore makes Serial objects refuse their queued calls shortly before a shutdown's
// deadline.  The clients then learn that those calls did not run, which a cut connection would not
// tell them.  It leaves time for the running call to finish.
func (d *Daemon) evictQueuesBefore(deadline time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed {
		return
	}
	left := time.Until(deadline)
	for _, value := range d.objects.Range {
		if s := value.(*object).serial; s != nil {
			forLastCall := max(evictionCalls*s.turns.Longest(), left/evictionMinShare)
			ahead := min(forLastCall+evictionMargin, left/evictionMaxShare)
			d.evictions = append(d.evictions, time.AfterFunc(left-ahead, s.turns.Evict))
		}
	}
}

// serialLock runs the calls of a Serial object in turn, under admission control.
type serialLock struct {
	turns admission.Queue

	sync.Mutex // guards what follows; iterators take it without a turn
	ticket     *admission.Ticket
	began      time.Time
}

func (s *serialLock) enter(call *servedCall) error {
	ticket, err := s.admit(call)
	if err != nil {
		return err
	}
	if err := ticket.Wait(call.Context); err != nil {
		ticket.Done(admission.NotRun)
		if err == admission.ErrOverloaded {
			return errcode.ErrOverloaded
		}
		if call.abandoned.Load() {
			return errLate
		}
		return python.ConnectionClosedError.New(errcode.ReasonDraining)
	}
	s.Lock()
	s.ticket, s.began = ticket, time.Now()
	return nil
}

// admit queues the call.  Its error means that the call is shed, or answered with pushback.
func (s *serialLock) admit(call *servedCall) (*admission.Ticket, error) {
	if call.mayPushBack {
		ticket, wait := s.turns.AdmitIfIdle(call.info.Method, call.deadline)
		if ticket == nil {
			method := call.info.Method
			return nil, &callmeta.PushbackError{Err: errBusy, Wait: wait, Step: s.turns.Step(method), RunsSameMethod: s.turns.HasOnly(method)}
		}
		return ticket, nil
	}
	ticket, err := s.turns.Admit(call.info.Method, call.deadline)
	if err != nil {
		return nil, errcode.ErrOverloaded
	}
	return ticket, nil
}

func (s *serialLock) leave() {
	ticket, took := s.ticket, time.Since(s.began)
	s.Unlock()
	ticket.Done(took)
}
