// Package webui connects the web UI (package console) to a node: it supplies the node's facts, traffic,
// events and drain switch.
package webui

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/cluster"
	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events/broker"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/chanlock"
	"github.com/pyro-cluster/pyro-cluster/internal/node/conductor"
	"github.com/pyro-cluster/pyro-cluster/internal/node/console"
	"github.com/pyro-cluster/pyro-cluster/internal/node/nodemetrics"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// Options configure a [Page].
type Options struct {
	// Events is the node's event broker, and Objects its service for replicated objects.
	Events, Objects *expose.Servant
	// Broker is the broker behind Events.  With nil, the pages of consumer groups are missing.
	Broker *broker.Broker
	// Replicated returns the statistics of replicated objects.  It may be nil.
	Replicated func() conductor.Stats
	// Members is passed on as console.Options.Members.
	Members func(group string) []naming.MemberStats
	// Traffic counts the node's calls.
	Traffic *Traffic
	// Certificates lists the node's certificates; nil means none.
	Certificates func() []nodemetrics.Certificate
	// BackupEvery is the interval of scheduled backups, and Backup returns the Unix time of the latest.
	// A nil Backup means that there are none.
	BackupEvery time.Duration
	Backup      func() int64
	// Ask returns the metadata of a remote object.  The details are nil if its server provides none.
	Ask func(ctx context.Context, uri python.URI) (core.Metadata, *expose.Details, error)
	// Value converts an event's message to something that encodes as JSON.
	Value func(any) any
	// Stage is the reason why the node itself is not ready, or empty.  Draining sets it.
	Stage *atomic.Pointer[string]
	// CheckDrain returns why the node must not be drained now.  Nil allows every drain.
	CheckDrain func() error
	// Console holds the options for authentication and authorization.  New fills in the rest.
	Console console.Options
	Logger  *slog.Logger
}

// Node is what the web UI needs of its node.
type Node interface {
	console.Node
	Stats() cluster.Stats
}

// Page is the web UI of a node.
type Page struct {
	*console.Page
	opts    Options
	started time.Time
	node    atomic.Pointer[Node] // nil until Run
	events  *events
	load    *load

	mu    sync.Mutex // guards what follows
	facts console.Facts
	asked time.Time // when facts were gathered
}

// New returns the web UI of a node, which shows it as starting until Run is called.
func New(opts Options) (*Page, error) {
	p := &Page{opts: opts, started: time.Now(), load: &load{stage: opts.Stage, check: opts.CheckDrain}}
	var err error
	if p.events, err = newEvents(opts.Events, opts.Objects, opts.Value, opts.Logger); err != nil {
		return nil, err
	}
	c := opts.Console
	c.Facts = p.tell
	c.Traffic = opts.Traffic.total
	c.Events = p.events
	c.Replicas = p.events.replicas
	c.Logger = opts.Logger
	c.Load, c.Members = p.load, opts.Members
	if opts.Broker != nil {
		c.Events = &jobs{p.events, opts.Broker}
	}
	if opts.Replicated != nil {
		c.Replicated = func() map[string]console.ReplicatedStatus { return summarize(opts.Replicated().Objects) }
	}
	if opts.Ask != nil {
		c.Describe = p.describe
	}
	p.Page = console.New(c)
	return p, nil
}

// Load returns the switch that drains the node, which the web UI shares with other callers.
func (p *Page) Load() console.Load { return p.load }

// Run keeps the web UI up to date until ctx ends.
func (p *Page) Run(ctx context.Context, n Node) {
	p.node.Store(&n)
	var running sync.WaitGroup
	running.Go(func() { p.events.serve(ctx) })
	p.Page.Run(ctx, n)
	running.Wait()
}

// factsTTL is how long facts are cached.  Some of them need a walk through the data directory.
const factsTTL = 2 * time.Second

func (p *Page) tell() console.Facts {
	p.mu.Lock()
	defer p.mu.Unlock()
	if time.Since(p.asked) < factsTTL {
		return p.facts
	}
	f := console.Facts{Started: p.started}
	if n := p.node.Load(); n != nil {
		s := (*n).Stats()
		f.Disk, f.Free, f.Data = s.DiskBytes, s.DiskFreeBytes, s.DataBytes
		f.WritesWait = s.WritesWaiting
		f.LostEvents = s.SegmentsLost
	}
	if p.opts.Certificates != nil {
		f.Certificates = certificates(p.opts.Certificates())
	}
	if p.opts.Backup != nil {
		f.Backup = &console.Backup{Every: p.opts.BackupEvery}
		if at := p.opts.Backup(); at > 0 {
			f.Backup.Latest = time.Unix(at, 0)
		}
	}
	p.facts, p.asked = f, time.Now()
	return f
}

// maxCertificates bounds the certificates that a node reports, since it may trust all CAs of the
// operating system.
const maxCertificates = 10

func certificates(all []nodemetrics.Certificate) []console.Certificate {
	list := make([]console.Certificate, 0, len(all))
	for _, c := range all {
		list = append(list, console.Certificate{
			Flag: c.Flag, Subject: c.Subject, Expires: c.Expires, Authority: c.Flag != "node-cert" && c.Flag != "tls-cert",
		})
	}
	slices.SortFunc(list, func(a, b console.Certificate) int { return a.Expires.Compare(b.Expires) })
	return list[:min(len(list), maxCertificates)]
}

// describe returns the methods and attributes of a remote object.
func (p *Page) describe(ctx context.Context, address string) (*console.Object, error) {
	uri, err := python.ParseURI(address)
	if err != nil {
		return nil, err
	}
	meta, details, err := p.opts.Ask(ctx, uri)
	if err != nil {
		return nil, err
	}
	o := &console.Object{Attributes: meta.Attrs}
	if details == nil {
		details = new(expose.Details)
	}
	o.Class, o.Doc = details.Class, details.Doc
	for _, name := range meta.Methods {
		m := console.Method{Name: name, Signature: details.Methods[name], Doc: details.Docs[name]}
		if contract := meta.Contracts[name].String(); contract != "plain" {
			m.Contract = contract
		}
		o.Methods = append(o.Methods, m)
	}
	return o, nil
}

// load drains the node by setting its stage.
type load struct {
	stage *atomic.Pointer[string]
	out   atomic.Pointer[string] // the stage that Drain made
	check func() error           // may be nil
	mu    chanlock.Mutex         // serializes Drain, so that no call sees a drain that is then rolled back
}

// Out implements console.Load.
func (l *load) Out() string {
	if out := l.out.Load(); out != nil && l.stage.Load() == out {
		return *out
	}
	return ""
}

// Drain implements console.Load.  It checks that another node is ready, both before and after it
// marks this one unready, so that two simultaneous drains cannot take out the last ready nodes.
func (l *load) Drain(reason string) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.check == nil || *l.stage.Load() != "" {
		return l.setStage(reason) // fails if the node is already unready
	}
	if err := l.check(); err != nil {
		return err
	}
	if err := l.setStage(reason); err != nil {
		return err
	}
	err := l.check()
	if err != nil {
		l.Resume()
	}
	return err
}

func (l *load) setStage(reason string) error {
	now := l.stage.Load()
	if *now != "" {
		return errors.New("the node is not ready anyway: " + *now)
	}
	l.out.Store(&reason)
	if !l.stage.CompareAndSwap(now, &reason) {
		return errors.New("the node is not ready anyway: " + cmp.Or(*l.stage.Load(), "it has just started"))
	}
	return nil
}

// Resume implements console.Load.  It has no effect on a node that has begun to shut down.
func (l *load) Resume() { l.stage.CompareAndSwap(l.out.Load(), new(string)) }

// textOf returns a message for display, truncated if it is long.
func textOf(v any, value func(any) any) string {
	text := wholeTextOf(v, value)
	if len(text) > maxText {
		text = strings.ToValidUTF8(text[:maxText], "") + "…"
	}
	return text
}

const maxText = 2000

func wholeTextOf(v any, value func(any) any) string {
	text, ok := v.(string)
	if !ok {
		var b strings.Builder
		encoder := json.NewEncoder(&b)
		encoder.SetEscapeHTML(false) // The page escapes all text by itself.
		if err := encoder.Encode(value(v)); err != nil {
			return err.Error()
		}
		text = strings.TrimSuffix(b.String(), "\n")
	}
	return text
}
