package transport

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"net"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

const (
	maxRequests = 512 // concurrent requests per connection
	// largeRequest bounds memory: a request takes one more of the maxRequests slots for each
	// largeRequest bytes.
	largeRequest = 64 << 10
)

// Server answers the requests of a connection.
type Server struct {
	// Handle returns the response to a request.  Its context ends with the request's timeout, or with
	// the connection.
	Handle func(ctx context.Context, kind RequestKind, body []byte) ([]byte, error)
	// Code maps an error of Handle to a nonzero code for the caller's [ErrorDecoder].
	Code func(error) byte
	// Quick reports whether requests of a kind never block.  The reading goroutine handles those
	// itself, and each other request gets a goroutine.
	Quick   func(RequestKind) bool
	Timeout time.Duration // write timeout of a response, and idle timeout while a request is read
}

// maxErrorBytes bounds the text of an error in a response.
const maxErrorBytes = 4 << 10

func (s Server) respond(ctx context.Context, f frame) (code byte, body []byte) {
	ctx, cancel := deadline.After(ctx, time.Duration(binary.BigEndian.Uint32(f.Body))*time.Millisecond)
	defer cancel()
	body, err := s.Handle(ctx, RequestKind(f.Kind), f.Body[4:])
	if err != nil {
		body = []byte(err.Error())
		return s.Code(err), body[:min(len(body), maxErrorBytes)]
	}
	return 0, body
}

// Serve answers requests until the connection ends, and then waits for all handlers.  Canceling ctx
// cancels only the handlers, so the caller must close conn too.
func (s Server) Serve(ctx context.Context, conn net.Conn) {
	ctx, cancel := context.WithCancelCause(ctx)
	in := &idleReader{Conn: conn, Timeout: s.Timeout}
	r, w := bufio.NewReader(in), &frameWriter{Conn: conn, Timeout: s.Timeout}
	room := make(chan struct{}, maxRequests)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel(errors.New("cluster: connection closed"))
	answer := func(f frame) {
		if kind, body := s.respond(ctx, f); w.Write(f.Number, kind, body) != nil {
			conn.Close()
		}
	}
	for {
		in.InMessage = false
		if _, err := r.Peek(1); err != nil {
			return
		}
		in.InMessage = true
		f, err := readFrame(r)
		if err != nil || len(f.Body) < 4 {
			return
		}
		if s.Quick(RequestKind(f.Kind)) {
			answer(f)
			continue
		}
		places := 1 + len(f.Body)/largeRequest
		for range places {
			select {
			case room <- struct{}{}:
			case <-ctx.Done():
				return
			}
		}
		wg.Go(func() {
			answer(f)
			for range places {
				<-room
			}
		})
	}
}
