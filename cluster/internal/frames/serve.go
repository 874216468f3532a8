package frames

import (
	"bufio"
	"context"
	"errors"
	"net"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/idle"
)

const (
	maxRequests = 512 // of one connection that are handled at a time
	// largeRequest is how many bytes of a request count as one more, so that large ones do not fill
	// the memory.
	largeRequest = 64 << 10
)

// Server answers requests.
type Server struct {
	// Handle returns the answer to a request.  Its context ends with the connection.
	Handle func(ctx context.Context, request Frame) (kind byte, body []byte)
	// Quick reports whether requests of a kind never wait.  Those are handled one after the other
	// by the goroutine that reads, all others at the same time.
	Quick    func(kind byte) bool
	MinBytes int           // of the body of a request; a shorter one ends the connection
	Timeout  time.Duration // of writing an answer, and the idle deadline in the midst of a request
}

// Serve answers the requests of a connection until that ends, and returns when all handlers have.
// The end of ctx only ends the contexts of the handlers: close conn, too.
func (s Server) Serve(ctx context.Context, conn net.Conn) {
	ctx, cancel := context.WithCancelCause(ctx)
	in := &idle.Reader{Conn: conn, Timeout: s.Timeout}
	r, w := bufio.NewReader(in), &Writer{Conn: conn, Timeout: s.Timeout}
	room := make(chan struct{}, maxRequests)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel(errors.New("cluster: connection closed"))
	answer := func(f Frame) {
		if kind, body := s.Handle(ctx, f); w.Write(f.Number, kind, body) != nil {
			conn.Close()
		}
	}
	for {
		in.InMessage = false
		if _, err := r.Peek(1); err != nil {
			return
		}
		in.InMessage = true
		f, err := Read(r)
		if err != nil || len(f.Body) < s.MinBytes {
			return
		}
		if s.Quick(f.Kind) {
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
