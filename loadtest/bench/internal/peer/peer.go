// Package peer benchmarks one RPC system with standard workloads, called works, so that systems can
// be compared.  A [Peer] says how a system serves and how its client connects.  [Main] turns it
// into a server command and a client command.  A driver starts them as two processes, and reads one
// line from the server and one JSON object from the client:
//
//	server -work W2
//	    prints "ADDR token pids=1234 ctl=127.0.0.1:4001" and serves until it gets SIGTERM
//	client -work W2 -addr token -duration 3s -warmup 800ms -server-pids 1234 -ctl 127.0.0.1:4001
//	    prints a Result
//
// The token says where the server is.  pids are the processes whose CPU and memory are the
// server's.  ctl is an address that answers each line with the number of heap objects that the
// server has allocated.
//
// [PyroDefault] and [Pyro] are this project's own peers, with default options and tuned.
package peer

import (
	"context"
	"net"
	"sync/atomic"
)

// Conn is a client's connection to the peer's server.
//
// The client passes contexts that never end, since cancellation costs some systems a timer or a
// goroutine per call, and others nothing.  Only Close ends a call that hangs.  Close may be called
// at any time, more than once, and concurrently with the other methods.  Those are called
// concurrently only if Peer.Mux is set.
type Conn interface {
	// Add returns a+b, computed by the server.
	Add(ctx context.Context, a, b int64) (int64, error)
	// EchoString returns s, from the server.
	EchoString(ctx context.Context, s string) (string, error)
	// EchoBytes returns what p holds, from the server.  The result may be overwritten by the next
	// call on the connection.
	EchoBytes(ctx context.Context, p []byte) ([]byte, error)
	// Oneway sends v to be counted there, and does not wait for an answer.  It may leave v in a
	// buffer.
	Oneway(ctx context.Context, v int64) error
	// Flush sends what Oneway left in buffers.
	Flush(ctx context.Context) error
	// Received returns how many Oneway messages the server has counted.
	Received(ctx context.Context) (int64, error)
	Close() error
}

// Broker is a client's connection to the peer's event server, on which it either publishes or
// subscribes, to one topic that all use.  Contexts and Close behave as for [Conn].
type Broker interface {
	// Publish sends p to all subscribers.  It does not retain p, but may buffer a copy.
	Publish(ctx context.Context, p []byte) error
	// Flush sends what Publish left in buffers.
	Flush(ctx context.Context) error
	// Subscribe returns once the subscription is active.
	Subscribe(ctx context.Context) error
	// Next returns the next event, which the following call may overwrite.  It skips events that
	// the system has lost.
	Next(ctx context.Context) ([]byte, error)
	Close() error
}

// Service is the application behind every system's server.  Its methods are safe for concurrent
// use.
type Service struct{ received atomic.Int64 }

// Add returns a+b.
func (s *Service) Add(a, b int64) int64 { return a + b }

// Note counts a one-way message.
func (s *Service) Note() { s.received.Add(1) }

// Received is how often Note was called.
func (s *Service) Received() int64 { return s.received.Load() }

// Peer is a system that is measured.
type Peer struct {
	// Mux says that callers share one multiplexed connection.  Otherwise each has its own.
	Mux bool
	// Serve serves clients that connect to ln, which it closes.  It returns when ctx ends, or
	// serving fails, and has ended its goroutines then.
	Serve func(ctx context.Context, ln net.Listener, s *Service) error
	// Dial connects to the server at address, host:port.  It may put off connecting until the first
	// call.  ctx bounds Dial, not the connection.
	Dial func(ctx context.Context, address string) (Conn, error)
	// ServeBroker and DialBroker are the same for events; nil if the system has none.
	ServeBroker func(ctx context.Context, ln net.Listener) error
	DialBroker  func(ctx context.Context, address string) (Broker, error)
	// Dynamic is the variant that calls by name instead of through generated code, or nil.
	Dynamic *Peer
	// Plain is the variant with a connection for each caller, or nil.
	Plain *Peer
}
