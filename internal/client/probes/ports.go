package probes

import (
	"errors"
	"net"
	"net/http"
	"slices"
	"strconv"
	"sync"
)

// Ports lets the servers of one process share HTTP ports.  The zero value is ready, and is safe for concurrent use.
type Ports struct {
	mu       sync.Mutex // guards byNumber, and is held while a port opens or closes
	byNumber map[int]*port
}

type port struct {
	stop func()

	mu     sync.Mutex // guards checks, and is taken after that of Ports
	checks []*func() error
}

// Share adds a server to a port, which is ready while all its servers are.  The first server opens the port, with its
// host and metrics, and the last one to leave closes it.
func (ps *Ports) Share(host string, number int, ready func() error, metrics http.Handler) (leave func(), err error) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	p := ps.byNumber[number]
	if p == nil {
		ln, err := net.Listen("tcp", net.JoinHostPort(host, strconv.Itoa(number)))
		if err != nil {
			return nil, err
		}
		p = &port{}
		p.stop = Serve(ln, p.ready, metrics)
		if ps.byNumber == nil {
			ps.byNumber = map[int]*port{}
		}
		ps.byNumber[number] = p
	}
	p.add(&ready)
	return func() {
		ps.mu.Lock()
		defer ps.mu.Unlock()
		if remaining := p.remove(&ready); remaining == 0 {
			delete(ps.byNumber, number)
			p.stop()
		}
	}, nil
}

func (p *port) add(check *func() error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.checks = append(p.checks, check)
}

func (p *port) remove(check *func() error) (remaining int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.checks = slices.DeleteFunc(p.checks, func(c *func() error) bool { return c == check })
	return len(p.checks)
}

func (p *port) ready() error {
	p.mu.Lock()
	checks := slices.Clone(p.checks)
	p.mu.Unlock()
	if len(checks) == 0 {
		return errors.New("no server runs")
	}
	for _, check := range checks {
		if err := (*check)(); err != nil {
			return err
		}
	}
	return nil
}
