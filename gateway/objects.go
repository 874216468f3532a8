package gateway

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/errcode"
	"github.com/pyro-cluster/pyro-cluster/internal/client/details"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

const (
	maxObjects     = 1000             // objects with open connections
	idleTimeout    = time.Minute      // an idle object's connections are closed after this time
	descriptionTTL = 10 * time.Second // lifetime of an object's cached metadata
)

// calledAs is the annotation that carries, on each connection, the name by which clients call the
// object.  Nodes refuse connections to their own services under other names: the gateway has
// checked the ACL only for that other name, and the node would trust it as a local program.
const calledAs = "PCAS"

// objects is an LRU cache of proxies, which requests share.
type objects struct {
	names    naming.Registry
	opts     failover.Options
	onBehalf func(context.Context) (string, func(python.URI) string) // may be nil
	closing  sync.WaitGroup                                          // goroutines that close proxies

	mu     sync.Mutex // guards what follows
	open   map[objectKey]*object
	closed bool
}

type objectKey struct{ name, client string }

// object is a cached proxy, with the object's metadata.
type object struct {
	*failover.Proxy
	objectKey
	opts   core.ProxyOptions
	gone   atomic.Bool // the name was removed
	known  atomic.Pointer[description]
	asking chan struct{} // a lock, so that only one request fetches the description

	// objects.mu guards what follows.
	users     int
	used      time.Time // time of the last enter or leave
	timer     *time.Timer
	isClosing bool
}

func newObjects(names naming.Registry, opts Options) *objects {
	proxy := opts.Proxy
	proxy.Serializer, proxy.MaxMessageBytes = "json", opts.MaxResultBytes
	proxy.IsolateCalls = true // a session instance belongs to a connection, and must not pass from one HTTP client to the next
	return &objects{
		names: names, onBehalf: opts.OnBehalf, open: make(map[objectKey]*object),
		opts: failover.Options{
			CallTimeout: opts.Timeout, ReachTimeout: opts.ReachTimeout, MaxCrashes: opts.MaxCrashes,
			Proxy: proxy, Observer: opts.Observer, Logger: opts.Logger,
		},
	}
}

// enter returns the named object.  The caller must call leave.
func (all *objects) enter(ctx context.Context, name string) (*object, error) {
	key := objectKey{name: name}
	token := all.opts.Proxy.ServerToken
	if all.onBehalf != nil {
		key.client, token = all.onBehalf(ctx)
	}
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.closed {
		return nil, core.ErrClosed
	}
	o := all.open[key]
	if o != nil && o.gone.Load() {
		all.dropLocked(o)
		o = nil
	}
	if o == nil {
		if len(all.open) >= maxObjects && !all.dropOldestLocked() {
			return nil, &refusal{http.StatusServiceUnavailable, "calls of too many objects are in flight: try again"}
		}
		opts := all.opts
		opts.Proxy.ServerToken = token
		// The details come from Pyro.Daemon.  A node admits that connection only with the token, and without calledAs.
		o = &object{objectKey: key, opts: opts.Proxy, asking: make(chan struct{}, 1)}
		opts.Proxy.ConnectAnnotations = core.Annotations{calledAs: []byte(name)}
		o.Proxy = failover.New(name, registry{all.names, &o.gone}, opts)
		o.timer = time.AfterFunc(idleTimeout, func() { all.closeIdle(o) })
		all.open[key] = o
	}
	o.users++
	o.used = time.Now()
	return o, nil
}

func (all *objects) leave(o *object) {
	all.mu.Lock()
	defer all.mu.Unlock()
	o.users--
	o.used = time.Now()
	switch {
	case o.users > 0:
	case all.open[o.objectKey] != o:
		all.closeLocked(o)
	case o.gone.Load(): // usually a name that never existed
		all.dropLocked(o)
	}
}

// closeIdle drops o if it has been unused for idleTimeout, and otherwise resets its timer.
func (all *objects) closeIdle(o *object) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.open[o.objectKey] != o {
		return
	}
	idle := time.Since(o.used)
	if o.users > 0 || idle < idleTimeout {
		o.timer.Reset(max(idleTimeout-idle, time.Second))
		return
	}
	all.dropLocked(o)
}

// dropOldestLocked evicts the least recently used idle object.  It returns false if all are in use.
func (all *objects) dropOldestLocked() bool {
	var oldest *object
	for _, o := range all.open {
		if o.users == 0 && (oldest == nil || o.used.Before(oldest.used)) {
			oldest = o
		}
	}
	if oldest != nil {
		all.dropLocked(oldest)
	}
	return oldest != nil
}

// dropLocked removes an object from the cache.  If it is in use, the last leave closes it.
func (all *objects) dropLocked(o *object) {
	delete(all.open, o.objectKey)
	if o.users == 0 {
		all.closeLocked(o)
	}
}

// closeLocked closes an object in the background, since closing may block.
func (all *objects) closeLocked(o *object) {
	if o.isClosing { // Only the first Close waits for the connections.
		return
	}
	o.isClosing = true
	o.timer.Stop()
	if all.closed { // A request has outlasted the shutdown, and nothing may join a WaitGroup during its Wait.
		go o.Close()
		return
	}
	all.closing.Go(func() { o.Close() }) // its error is always nil
}

// close closes all cached objects, whose calls in flight fail.  The last leave closes a dropped one.
func (all *objects) close() {
	all.mu.Lock()
	for _, o := range all.open {
		delete(all.open, o.objectKey)
		all.closeLocked(o)
	}
	all.closed = true
	all.mu.Unlock()
	all.closing.Wait()
}

// registry marks an object as gone when its name is removed.  The proxy alone would keep using the
// servers that it knows.
type registry struct {
	naming.Registry
	gone *atomic.Bool
}

func (r registry) Group(ctx context.Context, name string) (failover.Group, error) {
	return r.note(r.Registry.Group(ctx, name))
}

func (r registry) GroupAfter(ctx context.Context, name string, version uint64) (failover.Group, error) {
	return r.note(r.Registry.GroupAfter(ctx, name, version))
}

func (r registry) note(g failover.Group, err error) (failover.Group, error) {
	if errors.Is(err, python.NamingError) {
		r.gone.Store(true)
	}
	return g, err
}

// description is the metadata of an object.
type description struct {
	core.Metadata
	details    expose.Details // empty from servers in Python
	signatures map[string]*signature
	asked      time.Time
}

// covers reports whether a request for that method or attribute can be served with d.
func (d *description) covers(name string) bool {
	return d != nil && (strings.HasPrefix(name, "$") || slices.Contains(d.Methods, name) || slices.Contains(d.Attrs, name))
}

// describe returns the object's metadata.  That is cached for descriptionTTL, unless it lacks the
// requested method, which an upgrade may have added.  An error names that method, which did not run.
func (o *object) describe(ctx context.Context, method string) (*description, error) {
	known := o.known.Load()
	if known.covers(method) && time.Since(known.asked) < descriptionTTL {
		return known, nil
	}
	select {
	case o.asking <- struct{}{}:
		defer func() { <-o.asking }()
	default:
		if known.covers(method) {
			return known, nil
		}
		select {
		case o.asking <- struct{}{}:
			defer func() { <-o.asking }()
		case <-ctx.Done():
			return nil, &failover.CallError{Group: o.name, Method: method, Outcome: core.CallNotExecuted, Err: ctx.Err()}
		}
	}
	if now := o.known.Load(); now != known && now.covers(method) {
		return now, nil
	}
	// d describes a member that has the method, or else the first member that answered.
	var d *description
	err := o.Do(ctx, "get_metadata", expose.ReadOnly, func(ctx context.Context, member python.URI, conn failover.Conn) error {
		meta, err := conn.Metadata(ctx)
		if err != nil {
			return err
		}
		if next := (&description{Metadata: meta, asked: time.Now()}); d == nil || next.covers(method) {
			if err := next.askDetails(ctx, member, o.opts); err != nil {
				return err
			}
			d = next
		}
		if !d.covers(method) {
			return &core.LocalError{Err: errcode.ErrSkipMember}
		}
		return nil
	})
	if d == nil {
		if e, ok := errors.AsType[*failover.CallError](err); ok {
			e.Method, e.Outcome = method, core.CallNotExecuted
		}
		return nil, err
	}
	o.known.Store(d)
	return d, nil
}

// askDetails fetches the details from the server whose metadata d has.
func (d *description) askDetails(ctx context.Context, member python.URI, opts core.ProxyOptions) error {
	if d.Contracts == nil {
		return nil // Python servers have no contracts and no details
	}
	found, err := details.Ask(ctx, member, opts)
	if err != nil {
		return err
	}
	if found != nil {
		d.details = *found
		d.signatures = parseSignatures(found.Methods)
	}
	return nil
}
