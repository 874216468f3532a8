package console

import (
	"context"
	"log/slog"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// Node is the node that a page belongs to.
type Node interface {
	ID() string
	// LocalView is the registry as this node has it.  It must be quick.
	LocalView() *fsm.View
	Apply(ctx context.Context, c fsm.Command) (fsm.Result, error)
	// Send has another node's [Page.Message] handle a message.
	Send(ctx context.Context, node string, body []byte) ([]byte, error)
	// ReadEvents returns events of a durable topic, from a number on.
	ReadEvents(ctx context.Context, topic string, from uint64, maxBytes int) ([]fsm.Event, error)
	// Health tells how this node sees the others and itself; see [naming.Admin].
	Health(ctx context.Context) (self string, nodes []naming.NodeHealth, err error)
	TransferLeadership(ctx context.Context, to string) error
	RemoveNode(ctx context.Context, id string) error
}

// Load takes the node out of the load, for work on its machine, and back.
type Load interface {
	// Out returns why the node is out of the load, or "" if it is not.
	Out() string
	// Drain makes the node report that it is not ready, with that reason.
	Drain(reason string) error
	Resume()
}

// Object is what an object offers to its callers.
type Object struct {
	Class, Doc string // empty if its server does not tell
	Methods    []Method
	Attributes []string
}

// Replica is a member of a replicated object.
type Replica struct {
	Address string
	InStep  bool
	Primary bool // it runs the calls, in primary mode
	Behind  int  // calls that it has not run yet
	Trouble string
}

// Method is one of an [Object].
type Method struct{ Name, Signature, Contract, Doc string }

// Topic is one that somebody subscribes or publishes to, as far as this node knows.
type Topic struct {
	Name        string // or a pattern
	Subscribers int
	Published   uint64 // events that this node got from publishers
}

// Event is an event, for people.
type Event struct {
	Number uint64 `json:",omitempty"` // in its topic, if that is durable
	Time   time.Time
	Topic  string
	Key    string
	Text   string // of the message
}

// Events is the event server of the node.
type Events interface {
	Topics(ctx context.Context) ([]Topic, error)
	// Latest returns the last n events of a durable topic.
	Latest(ctx context.Context, topic string, n int) ([]Event, error)
	// Listen calls heard with the events of a topic as they come, until ctx ends.
	Listen(ctx context.Context, topic string, heard func(Event)) error
}

// Options set up a [Page].  Functions are called by several goroutines.
type Options struct {
	// Facts tells about this node.  It must be quick.
	Facts func() Facts
	// Conditions returns what this node has found to be stuck.  It must be quick.  With nil the
	// page judges the node by its Facts alone.
	Conditions func() []naming.Condition
	// Traffic tells what this node has done since it began.  It must be quick.
	Traffic func() Traffic
	// Clients tells who is connected; nil means that nobody can tell.
	Clients func() []naming.ClientInfo
	// Describe asks the server at an address what its object offers; nil leaves that out.
	Describe func(ctx context.Context, uri string) (*Object, error)
	// Replicas returns the members of a replicated object; nil leaves that out.
	Replicas func(ctx context.Context, name string) ([]Replica, error)
	Events   Events // nil leaves out who subscribes, and live events
	Load     Load   // nil leaves out that the node can be taken out of the load

	// Who returns the name of the person who makes a request, or "" if nobody has signed in.  Nil
	// means that nobody can sign in: the page only shows.
	Who func(r *http.Request) string
	// SignIn checks a secret and remembers the person, by a cookie.  Its error may be shown.
	SignIn  func(w http.ResponseWriter, r *http.Request, secret string) error
	SignOut func(w http.ResponseWriter, r *http.Request)
	// Authorize returns an error, which may be shown, if the person that ctx belongs to may not do
	// something: "lookup", "register" or "remove" a name, "subscribe" to a topic, or "admin".  It
	// is asked when somebody does that.  Nil allows everybody to look, and those who have signed in
	// to do the rest.
	Authorize func(ctx context.Context, action, name string) error
	// Allowed returns to which names the person may do something, for what a page offers, or leaves
	// out: nobody has tried anything yet.  The error means that this is not known yet.  Nil asks
	// Authorize.
	Allowed func(ctx context.Context, action string) (func(name string) bool, error)

	Logger *slog.Logger // gets each change that was made here; nil discards
}

// Page is the page of a node.  It is an http.Handler.
type Page struct {
	opts          Options
	started       time.Time
	node          atomic.Pointer[Node] // nil until Run
	handler       http.Handler
	watch         watch
	traffic       recorder
	lookups       lookups
	objects       objects
	tokens        tokens
	flashMessages flashMessages
	streams       chan struct{} // has room for the live streams of events
	running       sync.WaitGroup
}

// maxStreams is how many people can follow live events at one node.
const maxStreams = 50

// current returns the node, or nil while it is starting.
func (p *Page) current() Node {
	if n := p.node.Load(); n != nil {
		return *n
	}
	return nil
}

func (p *Page) who(r *http.Request) string {
	if p.opts.Who == nil {
		return ""
	}
	return p.opts.Who(r)
}

// may returns nil if the person of a request may do what was asked for.
func (p *Page) may(ctx context.Context, action, name string) error {
	if p.opts.Authorize == nil {
		return nil
	}
	return p.opts.Authorize(ctx, action, name)
}

// allowed returns what a page offers, or has in a list.
func (p *Page) allowed(ctx context.Context, action string) (func(name string) bool, error) {
	if p.opts.Allowed == nil {
		return func(name string) bool { return p.may(ctx, action, name) == nil }, nil
	}
	return p.opts.Allowed(ctx, action)
}

// allows reports whether a page offers something, or has it beside what else it shows.
func (p *Page) allows(ctx context.Context, action, name string) bool {
	allowed, err := p.allowed(ctx, action)
	return err == nil && allowed(name)
}
