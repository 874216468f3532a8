package conductor

import (
	"context"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

const (
	// handOverTimeout is how long the running calls of one object may delay a change of leader.  New calls
	// wait meanwhile, so it is below the clients' default timeout.
	handOverTimeout = 8 * time.Second
	// handOverLinger keeps the objects paused between two attempts at one transfer.
	handOverLinger = time.Second

	quiescePoll  = 5 * time.Millisecond
	quiesceSlack = 200 * time.Millisecond
)

// handover is a pause of all objects, which concurrent transfers share.
type handover struct {
	resume context.CancelFunc
	idle   context.Context // ends when all running calls have finished or exceeded handOverTimeout
	users  int             // guarded by Service.mu
}

// HandOver prepares for a planned change of leader, so that the next one runs no call again.  It
// holds back new calls until resume is called, and waits up to eight seconds for each running one to
// be committed.  It fails only if ctx ends; a prompt retry continues the same wait.
func (s *Service) HandOver(ctx context.Context) (resume func(), err error) {
	s.mu.Lock()
	if s.handover == nil {
		s.handover = s.pauseAllLocked()
	}
	h := s.handover
	h.users++
	s.mu.Unlock()
	resume = sync.OnceFunc(func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		h.users--
		if h.users == 0 {
			h.resume()
			if s.handover == h {
				s.handover = nil
			}
		}
	})
	select {
	case <-h.idle.Done():
		return resume, nil
	case <-ctx.Done():
		time.AfterFunc(handOverLinger, resume)
		return nil, context.Cause(ctx)
	}
}

func (s *Service) pauseAllLocked() *handover {
	paused, resume := context.WithCancel(context.Background())
	idle, reached := context.WithCancel(paused)
	var objects []*pausing
	for _, v := range s.supervisors {
		var longest time.Duration
		if e := v.engineNow(); e != nil {
			longest = min(e.longestCall(), handOverTimeout/2) // leaves a caller time for its quick methods
		}
		objects = append(objects, &pausing{longest: longest, pause: func(ctx context.Context) {
			if e := v.engineNow(); e != nil {
				if err := e.pause(ctx); err != nil {
					s.log.Warn("conductor: handover incomplete; a new leader may run calls again", "object", v.object, "error", err)
				}
			}
		}})
	}
	go func() {
		defer reached()
		// In the last second all objects stay paused.  Otherwise a single call that is too slow would
		// make the calls of other objects run twice.
		lastCall := time.Now().Add(handOverTimeout - time.Second)
		for !quiesce(paused, objects, time.Now().Before(lastCall)) && deadline.Sleep(idle, quiescePoll) {
		}
	}()
	return &handover{resume: resume, idle: idle}
}

// pausing is an object during a handover.
type pausing struct {
	pause   func(context.Context) // see [engine].pause
	resume  context.CancelFunc    // nil while the object takes calls
	since   time.Time             // start of the pause
	idle    chan struct{}         // closed when pause has returned
	longest time.Duration         // longest time that the object's calls have taken to finish
}

// quiesce takes one step towards a state in which all objects are paused and idle, and reports
// whether that is reached.
//
// A running method may be waiting for a nested call to another object, so pausing that object could
// block it.  A nested call looks like any other, but the outer method always lasts longer.  So an
// idle object resumes while some other object has been busy for longer than the idle object's
// longest call.  These durations only grow, so the slowest objects stay paused first, and the others
// follow.
func quiesce(ctx context.Context, objects []*pausing, mayResume bool) (done bool) {
	var busyFor time.Duration
	var others []*pausing
	for _, o := range objects {
		if o.isBusy() {
			o.longest = max(o.longest, time.Since(o.since))
			busyFor = max(busyFor, time.Since(o.since))
		} else {
			others = append(others, o)
		}
	}
	done = len(others) == len(objects)
	for _, o := range others {
		switch needed := mayResume && busyFor > o.longest+quiesceSlack; {
		case needed && o.resume != nil:
			o.resume()
			o.resume = nil
		case !needed && o.resume == nil:
			o.begin(ctx)
			done = false
		}
	}
	return done
}

func (o *pausing) begin(ctx context.Context) {
	ctx, o.resume = context.WithCancel(ctx)
	o.since, o.idle = time.Now(), make(chan struct{})
	go func() {
		defer close(o.idle)
		o.pause(ctx)
	}()
}

func (o *pausing) isBusy() bool {
	select {
	case <-o.idle:
		return false
	default:
		return o.resume != nil && time.Since(o.since) < handOverTimeout
	}
}
