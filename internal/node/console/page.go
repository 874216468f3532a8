package console

import (
	"context"
	"log/slog"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/outcomes"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// Node is what the web UI needs of its cluster node.
type Node interface {
	ID() string
	// LocalView returns this node's copy of the registry.  It must not block.
	LocalView() *fsm.View
	Apply(ctx context.Context, c fsm.Command) (fsm.Result, error)
	// Send sends a message to another node's [Page.Message].
	Send(ctx context.Context, node string, body []byte) ([]byte, error)
	// ReadEvents returns events of a durable topic, starting at the offset from.
	ReadEvents(ctx context.Context, topic string, from uint64, maxBytes int) ([]fsm.Event, error)
	// Health returns this node's view of all nodes' health; see [nameserver.Admin].
	Health(ctx context.Context) (self string, nodes []naming.NodeHealth, err error)
	TransferLeadership(ctx context.Context, to string) error
	RemoveNode(ctx context.Context, id string) error
}

// Load drains the node, for maintenance of its machine, and undrains it.
type Load interface {
	// Out returns why the node is drained, or "" if it is not.
	Out() string
	// Drain makes the node report that it is not ready, with that reason.
	Drain(reason string) error
	Resume()
}

// Object is the metadata of an object.
type Object struct {
	Class, Doc string // empty if the server does not publish them
	Methods    []Method
	Attributes []string
}

// Replica is a member of a replicated object.
type Replica struct {
	Address string
	InStep  bool
	Primary bool // the member is the primary, in primary mode
	Behind  int  // lag: the number of calls that it has not run yet
	Trouble string
}

// Method is a method of an [Object].
type Method struct{ Name, Signature, Contract, Doc string }

// Topic is a topic with subscribers or publishers, as far as this node knows.
type Topic struct {
	Name        string // a topic name or a pattern
	Subscribers int
	Published   uint64 // events that this node got from publishers
}

// Event is an event, formatted for display.
type Event struct {
	Number uint64 `json:",omitempty"` // offset in its topic, if that is durable
	Time   time.Time
	Topic  string
	Key    string
	Text   string // the message as text
}

// Events is the node's event broker.
type Events interface {
	Topics(ctx context.Context) ([]Topic, error)
	// Latest returns the last n events of a durable topic, the newest first, or fewer if they are large.
	Latest(ctx context.Context, topic string, n int) ([]Event, error)
	// Listen calls subscribed, and then heard with each event of a topic.  It returns when ctx ends, and
	// when it has lost events.
	Listen(ctx context.Context, topic string, subscribed func(), heard func(Event)) error
}

// Options configure a [Page].  The functions are called concurrently.
type Options struct {
	// Facts returns this node's report.  It must not block.
	Facts func() Facts
	// Conditions returns the problems that this node has detected.  It must not block.  With nil
	// the node's health is derived from its Facts alone.
	Conditions func() []naming.Condition
	// Traffic returns this node's counters since it started.  It must not block.
	Traffic func() Traffic
	// Clients lists the connected clients; nil omits them.
	Clients func() []naming.ClientInfo
	// Describe fetches the metadata of the object at a URI; nil omits it.
	Describe func(ctx context.Context, uri string) (*Object, error)
	// Replicas returns the members of a replicated object; nil omits them.
	Replicas func(ctx context.Context, name string) ([]Replica, error)
	// Replicated returns the replicated Python objects by name, if this node is the leader.  With
	// nil their health is shown as unknown.
	Replicated func() map[string]ReplicatedStatus
	// Members returns the statistics of the members of a group; it may be nil.
	Members func(group string) []naming.MemberStats
	Events  Events // nil omits subscribers and live events
	Load    Load   // nil disables draining
	// Outcomes has the records behind the charts of services and consumer groups; nil omits the charts.
	// Its type is internal, and package server sets it.
	Outcomes *outcomes.Table
	// SurveyACL asks the servers of all names whether they enforce the ACL; nil omits the notes about them.
	SurveyACL func(ctx context.Context) (naming.ACLSurvey, error)
	// Unenforced returns only the unconfirmed servers.  It is used if SurveyACL is nil.
	Unenforced func(ctx context.Context) (map[string][]string, error)

	// Who returns the name of the signed-in user of a request, or "".  Nil disables signing in,
	// which makes the UI read-only.
	Who func(r *http.Request) string
	// SignIn checks a secret and sets the session cookie.  Its error may be shown to the user.
	SignIn  func(w http.ResponseWriter, r *http.Request, secret string) error
	SignOut func(w http.ResponseWriter, r *http.Request)
	// Authorize returns an error, which may be shown, if the user of ctx may not perform an action:
	// "lookup", "register" or "remove" a name, "subscribe" to a topic, "lock", or "admin".  It is
	// called when the user attempts the action.  Nil lets everybody read, and signed-in users do
	// the rest.
	Authorize func(ctx context.Context, action, name string) error
	// Allowed returns a filter for the names on which the user may perform an action.  It decides
	// what a page shows, before the user has attempted anything.  An error means that the ACL is
	// not loaded yet.  Nil uses Authorize.
	Allowed func(ctx context.Context, action string) (func(name string) bool, error)

	// Audit gets the outcome of each change that a user has confirmed.  An empty target means this
	// node.  It may be nil.
	Audit func(ctx context.Context, operation, target, arguments string, err error)

	Logger *slog.Logger // receives each change that is made through the UI; nil discards
}

// Page is the web UI of a node.  It is an http.Handler.
type Page struct {
	opts          Options
	started       time.Time
	node          atomic.Pointer[Node] // nil until Run
	handler       http.Handler
	watch         watch
	traffic       recorder
	outcomes      outcomeHistory
	lookups       lookups
	objects       objects
	survey        survey
	tokens        tokens
	flashMessages flashMessages
	streams       chan struct{} // semaphore for the live event streams
	running       sync.WaitGroup
}

// maxStreams bounds the live event streams of one node.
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

// may returns nil if the user of ctx may perform the action.
func (p *Page) may(ctx context.Context, action, name string) error {
	if p.opts.Authorize == nil {
		return nil
	}
	return p.opts.Authorize(ctx, action, name)
}

// allowed returns the filter for what a page shows.
func (p *Page) allowed(ctx context.Context, action string) (func(name string) bool, error) {
	if p.opts.Allowed == nil {
		return func(name string) bool { return p.may(ctx, action, name) == nil }, nil
	}
	return p.opts.Allowed(ctx, action)
}

// allows applies the filter of allowed to one name.
func (p *Page) allows(ctx context.Context, action, name string) bool {
	allowed, err := p.allowed(ctx, action)
	return err == nil && allowed(name)
}
