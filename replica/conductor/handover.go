package conductor

import (
	"context"
	"sync"
	"time"
)

const (
	// handOverTimeout is how long running calls may delay a change of leader.  The calls of all objects
	// wait meanwhile, so it is below the clients' default timeout.
	handOverTimeout = 8 * time.Second
	// handOverLinger keeps the objects paused between two attempts at one transfer.
	handOverLinger = time.Second
)

// handover is a pause of all objects, which concurrent transfers share.
type handover struct {
	resume context.CancelFunc
	idle   context.Context // ends when no call runs any more, or after handOverTimeout
	users  int             // guarded by Service.mu
}

// HandOver prepares for a planned change of leader, so that the next one runs no call again.  It
// holds back new calls until resume is called, and waits up to eight seconds for the running ones to
// be committed.  The error is that of ctx; a prompt retry continues the same wait.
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
		if h.users--; h.users == 0 {
			if h.resume(); s.handover == h {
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
	idle, reached := context.WithTimeout(paused, handOverTimeout)
	var objects sync.WaitGroup
	for _, v := range s.conductors {
		objects.Go(func() {
			if e := v.engineNow(); e != nil {
				if err := e.pause(paused); err != nil {
					s.log.Warn("conductor: handover incomplete; a new leader may run calls again", "object", v.object, "error", err)
				}
			}
		})
	}
	go func() {
		objects.Wait()
		reached()
	}()
	return &handover{resume: resume, idle: idle}
}
