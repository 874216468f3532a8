package console

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"time"
)

const (
	eventRate = 20 // live events per second; nobody can read more
	keepAlive = 15 * time.Second
	writeWait = 10 * time.Second // timeout for a browser that has stopped reading
)

// liveEvent is an event for the page's script.
type liveEvent struct {
	Event
	Clock string
}

// followTopic streams live events as server-sent events.  Only the pages of topics that are not durable use it.
func (p *Page) followTopic(w http.ResponseWriter, r *http.Request) {
	name := r.URL.Query().Get("name")
	if p.opts.Events == nil || p.current() == nil {
		http.Error(w, "there are no live events", http.StatusServiceUnavailable)
		return
	}
	if err := p.may(r.Context(), "subscribe", name); err != nil {
		http.Error(w, err.Error(), http.StatusForbidden)
		return
	}
	select {
	case p.streams <- struct{}{}:
		defer func() { <-p.streams }()
	default:
		http.Error(w, "too many viewers of live events", http.StatusServiceUnavailable)
		return
	}
	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("X-Accel-Buffering", "no") // nginx would hold the events back
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	// A browser that does not read holds up the subscription, which then ends with its loss.
	heard, subscribed, ended := make(chan Event), make(chan struct{}), make(chan error, 1)
	go func() {
		ended <- p.opts.Events.Listen(ctx, name, func() { handOver(ctx, subscribed, struct{}{}) }, func(e Event) { handOver(ctx, heard, e) })
	}()
	out := limitedStream{stream: stream{w, http.NewResponseController(w)}}
	seconds, idle := time.NewTicker(time.Second), time.NewTicker(keepAlive)
	defer seconds.Stop()
	defer idle.Stop()
	for err := out.send(": hello\n\n"); err == nil; {
		select {
		case <-subscribed:
			err = out.send("event: subscribed\ndata:\n\n")
		case e := <-heard:
			err = out.sendEvent(e)
		case <-seconds.C:
			err = out.endSecond()
		case <-idle.C:
			err = out.send(": still here\n\n")
		case err = <-ended:
			if err != nil && ctx.Err() == nil && out.endSecond() == nil {
				out.send("event: trouble\ndata: %s\n\n", strings.ReplaceAll(err.Error(), "\n", " "))
			}
			return
		}
	}
	cancel()
	<-ended
}

func handOver[T any](ctx context.Context, to chan<- T, value T) {
	select {
	case to <- value:
	case <-ctx.Done():
	}
}

// stream writes to a browser that may have stopped reading.
type stream struct {
	w       http.ResponseWriter
	control *http.ResponseController
}

func (s *stream) send(format string, args ...any) error {
	s.control.SetWriteDeadline(time.Now().Add(writeWait)) // tests have writers without deadlines
	// With HTTP/2, a deadline that passes between two writes would reset the stream.
	defer s.control.SetWriteDeadline(time.Time{})
	if _, err := fmt.Fprintf(s.w, format, args...); err != nil {
		return err
	}
	return s.control.Flush()
}

// limitedStream sends eventRate events in each second, and then the number of the others.
type limitedStream struct {
	stream
	heard int // events in this second
}

func (s *limitedStream) sendEvent(e Event) error {
	s.heard++
	if s.heard > eventRate {
		return nil
	}
	data, err := json.Marshal(liveEvent{e, clock(e.Time)})
	if err != nil {
		return err
	}
	return s.send("data: %s\n\n", data)
}

func (s *limitedStream) endSecond() error {
	missed := s.heard - eventRate
	s.heard = 0
	if missed <= 0 {
		return nil
	}
	return s.send("event: missed\ndata: %d\n\n", missed)
}
