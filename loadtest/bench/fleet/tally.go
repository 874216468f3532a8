//go:build linux

package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"sync"
	"time"
)

// counter is something that programs count.
type counter int

const (
	starting      counter = iota // programs that have never been ready
	bytesSent                    // bytes that clients sent, including TLS overhead
	bytesReceived                // bytes that clients received, including TLS overhead
	checks                       // health checks of the first server of each crowd
	calls
	failedCalls
)

// checkGap is the silence that separates two health checks of a server.
const checkGap = 50 * time.Millisecond

// report is what some programs have counted since their start.
type report struct {
	Counts  map[counter]int
	Knowing map[int]int // maps a positive number of live members to how many clients list that many
	Learned time.Time   // when a client's number last changed

	LastError string
}

func newReport() report { return report{Counts: map[counter]int{}, Knowing: map[int]int{}} }

func (r *report) merge(other report) {
	for c, n := range other.Counts {
		r.Counts[c] += n
	}
	for members, clients := range other.Knowing {
		if members > 0 && clients > 0 {
			r.Knowing[members] += clients
		}
	}
	r.LastError = cmp.Or(other.LastError, r.LastError)
	if other.Learned.After(r.Learned) {
		r.Learned = other.Learned
	}
}

func (r *report) since(before report, c counter) float64 {
	return float64(r.Counts[c] - before.Counts[c])
}

// tally keeps the report of a crowd.  It is safe for concurrent use.
type tally struct {
	mu        sync.Mutex
	report    report
	lastHeard time.Time // when the server that counts checks last received something
}

func (t *tally) add(c counter, n int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.report.Counts[c] += n
}

func (t *tally) noteError(err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.report.LastError = fmt.Sprint(err)
}

func (t *tally) moveClient(from, to int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.report.Knowing[from]--
	t.report.Knowing[to]++
	t.report.Learned = time.Now()
}

func (t *tally) encode() ([]byte, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return json.Marshal(t.report)
}

// dial returns a connection whose bytes are counted.
func (t *tally) dial(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return countedConn{conn, t}, nil
}

type countedConn struct {
	net.Conn
	tally *tally
}

func (c countedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.tally.add(bytesReceived, n)
	return n, err
}

func (c countedConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	c.tally.add(bytesSent, n)
	return n, err
}

// listen returns a listener that counts each burst of input as a health check.  While nobody calls the
// server, that holds whether or not the checks keep their connection.
func (t *tally) listen(ctx context.Context, address string) (net.Listener, error) {
	ln, err := new(net.ListenConfig).Listen(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	return checkedListener{ln, t}, nil
}

func (t *tally) hear() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if time.Since(t.lastHeard) > checkGap {
		t.report.Counts[checks]++
	}
	t.lastHeard = time.Now()
}

type checkedListener struct {
	net.Listener
	tally *tally
}

func (l checkedListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return checkedConn{conn, l.tally}, nil
}

type checkedConn struct {
	net.Conn
	tally *tally
}

func (c checkedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if n > 0 {
		c.tally.hear()
	}
	return n, err
}
