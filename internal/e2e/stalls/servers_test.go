package stalls

import (
	"bytes"
	"context"
	"log/slog"
	"os"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// server is a member of a cell's group.
type server interface {
	uri() python.URI
	// stall makes all methods block until resume.
	stall() error
	resume() error
	runs() ([]run, error)
}

// The servers have low limits, so that little data fills them.
const (
	maxOneway       = 64
	maxRequestBytes = 2 << 20
	maxCacheBytes   = 1 << 20
)

// hedgeDelay is how long a hedged call takes unless it is tiny.  That makes Go clients hedge it.
const hedgeDelay = 25 * time.Millisecond

// service is the object of a Go server.  testdata/server.py is the same in Python.
type service struct {
	address python.URI
	gate    sync.RWMutex // locked during the stall

	mu      sync.Mutex
	journal []run
}

func (s *service) Ordinary(id int, data []byte, mark int) []byte {
	s.pass()
	// The arguments are checked after the wait, in which a buffer may have been reused.
	isIntact := mark == markOf(data) && bytes.Equal(data, dataOf(id, len(data)))
	s.mu.Lock()
	defer s.mu.Unlock()
	s.journal = append(s.journal, run{id, isIntact})
	return data
}

func (s *service) Oneway(id int, data []byte, mark int) { s.Ordinary(id, data, mark) }

func (s *service) Once(id int, data []byte, mark int) []byte { return s.Ordinary(id, data, mark) }

func (s *service) Hedged(id int, data []byte, mark int) []byte {
	if len(data) > tiny {
		time.Sleep(hedgeDelay)
	}
	return s.Ordinary(id, data, mark)
}

// pass waits for the end of a stall.
func (s *service) pass() {
	s.gate.RLock()
	defer s.gate.RUnlock()
}

func (s *service) uri() python.URI { return s.address }

func (s *service) stall() error {
	s.gate.Lock()
	return nil
}

func (s *service) resume() error {
	s.gate.Unlock()
	return nil
}

func (s *service) runs() ([]run, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.journal), nil
}

func startGoServer(t *testing.T, n *network, c cell, name string) server {
	s := new(service)
	opts := core.DaemonOptions{
		TLS:             n.serverTLS,
		MaxOneway:       maxOneway,
		MaxMessageBytes: maxRequestBytes,
		Answers:         core.AnswerOptions{MaxBytes: maxCacheBytes},
		Logger:          slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelError})).With("cell", c),
	}
	if c.method == hedged && c.client.isPackage() {
		// The Python package hedges only if a server completes no handshake.
		opts.ValidateHandshake = func(context.Context, any) (any, error) {
			s.pass()
			return "hello", nil
		}
	}
	d, err := core.Listen("127.0.0.1:0", opts)
	must(t, err)
	s.address, err = d.Register(name, s, expose.Options{
		Oneway:    []string{string(oneway)},
		Contracts: map[string]expose.Contract{string(once): expose.Once, string(hedged): expose.ReadOnly},
	})
	must(t, err)
	go d.Serve(context.Background())
	t.Cleanup(func() {
		if !endsWithin(generous, func() { d.Close() }) {
			t.Error("the server is locked up, and does not close")
		}
	})
	if !c.isInProcess() {
		n.join(t, name, s.address)
	}
	return s
}

// join makes a Go server a member of a group.
func (n *network) join(t *testing.T, name string, uri python.URI) {
	ns, err := naming.NewClient([]string{n.node}, naming.ClientOptions{Proxy: core.ProxyOptions{TLS: n.clientTLS}})
	must(t, err)
	t.Cleanup(func() { ns.Close() })
	_, err = ns.Join(bounded(t), name, uri, naming.JoinOptions{})
	must(t, err)
}

// pythonProcess controls testdata/server.py.
type pythonProcess struct {
	t       *testing.T
	control *core.Proxy
	address python.URI
}

func startPythonServer(t *testing.T, n *network, name string, isAsync bool) server {
	mode := "threads"
	if isAsync {
		mode = "asyncio"
	}
	p := &pythonProcess{t: t, control: n.startPython(t, "server.py", mode, name, strconv.Itoa(maxOneway))}
	var uri string
	must(t, p.control.Call(bounded(t), "uri", &uri))
	p.address = parseURI(t, uri)
	return p
}

func (p *pythonProcess) uri() python.URI { return p.address }
func (p *pythonProcess) stall() error    { return p.control.Call(bounded(p.t), "stall", nil) }
func (p *pythonProcess) resume() error   { return p.control.Call(bounded(p.t), "resume", nil) }

func (p *pythonProcess) runs() (runs []run, err error) {
	var pairs [][]int
	err = p.control.Call(bounded(p.t), "runs", &pairs)
	for _, pair := range pairs {
		runs = append(runs, run{id: pair[0], isIntact: pair[1] == 1})
	}
	return runs, err
}
