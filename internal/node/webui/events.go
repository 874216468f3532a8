package webui

import (
	"context"
	"encoding/json"
	"log/slog"
	"net"
	"sync"

	"github.com/pyro-cluster/pyro-cluster/acl"
	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	pyroevents "github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/internal/node/conductor"
	"github.com/pyro-cluster/pyro-cluster/internal/node/console"
)

// events calls the node's broker and its service for replicated objects like an ordinary client, but
// over in-process pipes.  So it needs neither a port nor a secret, and each call has the permissions of
// the web UI's user.
type events struct {
	daemon       *core.Daemon
	pipeListener *pipeListener
	value        func(any) any
	log          *slog.Logger
}

func newEvents(server, objects *expose.Servant, value func(any) any, log *slog.Logger) (*events, error) {
	e := &events{pipeListener: &pipeListener{conns: make(chan net.Conn), closed: make(chan struct{})}, value: value, log: log}
	var err error
	if e.daemon, err = core.NewDaemon(e.pipeListener, core.DaemonOptions{Logger: log}); err != nil {
		return nil, err
	}
	as := func(ctx context.Context, _ string, run func(context.Context) error) error {
		if peer, ok := core.CallInfoFrom(ctx).Peer.(callerAddr); ok {
			ctx = acl.WithCaller(ctx, peer.Caller)
		}
		return run(ctx)
	}
	for id, servant := range map[string]*expose.Servant{pyroevents.ObjectID: server, conductor.ObjectID: objects} {
		if _, err := e.daemon.Register(id, servant, expose.Options{Intercept: as}); err != nil {
			return nil, err
		}
	}
	return e, nil
}

// replicas returns the status of a replicated object's members, which comes from the leader.
func (e *events) replicas(ctx context.Context, name string) ([]console.Replica, error) {
	p := core.NewProxy(e.daemon.URI(conductor.ObjectID), core.ProxyOptions{Dial: e.pipeListener.dialFor(ctx)})
	defer p.Close()
	var text string
	if err := p.Call(ctx, "status", &text, name); err != nil {
		return nil, err
	}
	var status conductor.Status
	if err := json.Unmarshal([]byte(text), &status); err != nil {
		return nil, err
	}
	list := make([]console.Replica, len(status.Members))
	for i, m := range status.Members {
		list[i] = console.Replica{Address: m.URI, InStep: m.InStep, Primary: m.Primary, Behind: m.Behind, Trouble: m.Trouble}
	}
	return list, nil
}

// serve returns when ctx and all calls have ended.
func (e *events) serve(ctx context.Context) { e.daemon.Serve(ctx) } // the error only says that ctx has ended

// client returns a client with the identity of ctx's caller.
func (e *events) client(ctx context.Context) (*pyroevents.Client, error) {
	return pyroevents.NewClient([]string{pipeAddress}, pyroevents.ClientOptions{Proxy: core.ProxyOptions{Dial: e.pipeListener.dialFor(ctx)}, Logger: e.log})
}

// Topics implements console.Events.
func (e *events) Topics(ctx context.Context) ([]console.Topic, error) {
	c, err := e.client(ctx)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	infos, err := c.Topics(ctx)
	var topics []console.Topic
	for _, i := range infos {
		if i.Kind != "durable" { // the registry knows more about durable topics
			topics = append(topics, console.Topic{Name: i.Pattern, Subscribers: i.Streams + i.Callbacks, Published: i.Published})
		}
	}
	return topics, err
}

// maxLatestBytes bounds the messages that each refresh of a page decodes.
const maxLatestBytes = 512 << 10

// Latest implements console.Events.
func (e *events) Latest(ctx context.Context, topic string, n int) ([]console.Event, error) {
	c, err := e.client(ctx)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	status, err := c.TopicStatus(ctx, topic)
	if err != nil {
		return nil, err
	}
	var list []console.Event
	for number, size := status.Last, 0; number >= max(status.First, 1) && len(list) < n && size < maxLatestBytes; number-- {
		event, err := c.ReadOne(ctx, topic, number)
		if err != nil && len(list) == 0 {
			return nil, err
		}
		if err != nil || event.Number != number { // time has run out, or retention has moved on
			break
		}
		shown, wholeSize := e.toConsole(&event)
		list, size = append(list, shown), size+wholeSize
	}
	return list, nil
}

// Listen implements console.Events.
func (e *events) Listen(ctx context.Context, topic string, subscribed func(), heard func(console.Event)) error {
	c, err := e.client(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	s, err := c.Subscribe(ctx, pyroevents.SubscribeOptions{Topics: []string{topic}})
	switch {
	case ctx.Err() != nil:
		return nil // the browser has gone away
	case err != nil:
		return err
	}
	defer s.Close()
	subscribed()
	for event, err := range s.All(ctx) {
		if err != nil {
			return err
		}
		shown, _ := e.toConsole(&event)
		heard(shown)
	}
	return nil
}

// toConsole returns an event for display, and the length of its whole text.
func (e *events) toConsole(event *pyroevents.Event) (x console.Event, size int) {
	x = console.Event{Number: event.Number, Time: event.Time, Topic: event.Topic, Key: event.Key}
	message, err := event.Message()
	if err != nil {
		x.Text = err.Error()
		return x, 0
	}
	whole := wholeTextOf(message, e.value)
	x.Text = textOf(whole, e.value)
	return x, len(whole)
}

// pipeListener is a net.Listener for in-process connections.
type pipeListener struct {
	conns  chan net.Conn // unbuffered, so a dial succeeds only if it is accepted
	closed chan struct{}
	once   sync.Once
}

const pipeAddress = "memory:1"

type pipeAddr struct{}

func (pipeAddr) Network() string { return "tcp" }
func (pipeAddr) String() string  { return pipeAddress }

func (w *pipeListener) Addr() net.Addr { return pipeAddr{} }

func (w *pipeListener) Close() error {
	w.once.Do(func() { close(w.closed) })
	return nil
}

func (w *pipeListener) Accept() (net.Conn, error) {
	select {
	case c := <-w.conns:
		return c, nil
	case <-w.closed:
		return nil, net.ErrClosed
	}
}

// callerAddr carries the web UI's user as the remote address of a connection.
type callerAddr struct {
	pipeAddr
	acl.Caller
}

func (p callerAddr) String() string { return p.Caller.String() }

// callerConn is the server's end of a connection.
type callerConn struct {
	net.Conn
	from callerAddr
}

func (c callerConn) RemoteAddr() net.Addr { return c.from }

// dialFor returns a dialer whose connections have the identity of ctx's caller.
func (w *pipeListener) dialFor(ctx context.Context) func(context.Context, string, string) (net.Conn, error) {
	caller, _ := acl.CallerFrom(ctx)
	return func(ctx context.Context, _, _ string) (net.Conn, error) {
		return w.dial(ctx, callerAddr{Caller: caller})
	}
}

func (w *pipeListener) dial(ctx context.Context, from callerAddr) (net.Conn, error) {
	client, server := net.Pipe()
	select {
	case w.conns <- callerConn{server, from}:
		return client, nil
	case <-w.closed:
		return nil, net.ErrClosed
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}
