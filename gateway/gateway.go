package gateway

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/errcode"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/re"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// Gateway translates HTTP requests into calls of Pyro objects.  Create it with [New].
type Gateway struct {
	names        naming.Registry
	opts         Options
	exposed      *re.Pattern
	originPolicy originPolicy
	objects      *objects

	// Shutdown cancels these contexts, which ends server-sent events and all other item streams.
	eventsLife, streamsLife context.Context
	endEvents, endStreams   context.CancelFunc

	mu       sync.Mutex // guards what follows
	inflight int        // number of requests in flight
	cutOff   int        // requests that were in flight when Shutdown gave up
	stopping bool
	drained  chan struct{} // closed when the gateway is shutting down and no request is in flight
}

// New returns a gateway to the objects in names, which the caller closes.  It does no I/O.  It
// fails if opts.Expose or opts.Origins is invalid.  [Gateway.Shutdown] releases the connections.
func New(names naming.Registry, opts Options) (*Gateway, error) {
	opts = opts.withDefaults()
	exposed, err := re.Compile(opts.Expose)
	if err != nil {
		return nil, fmt.Errorf("gateway: expose %q: %w", opts.Expose, err)
	}
	originPolicy, err := newPages(opts.Origins, opts.Hosts)
	if err != nil {
		return nil, err
	}
	g := &Gateway{names: names, opts: opts, exposed: exposed, originPolicy: originPolicy, objects: newObjects(names, opts), drained: make(chan struct{})}
	g.eventsLife, g.endEvents = context.WithCancel(context.Background())
	g.streamsLife, g.endStreams = context.WithCancel(context.Background())
	return g, nil
}

// Shutdown shuts the gateway down gracefully: it refuses new requests, and waits for those in flight
// until ctx ends.  It then closes the connections to the objects.  The error is that of ctx.
//
// Server-sent events end at once, since browsers reconnect.  Other item streams may go on until the
// deadline of ctx.  If it has none, they end at once too, since they may be endless.
func (g *Gateway) Shutdown(ctx context.Context) error {
	g.mu.Lock()
	if !g.stopping {
		g.stopping = true
		if g.inflight == 0 {
			close(g.drained)
		}
	}
	g.mu.Unlock()
	g.endEvents()
	if _, hasDeadline := ctx.Deadline(); !hasDeadline {
		g.endStreams()
	}
	var err error
	select {
	case <-g.drained:
	case <-ctx.Done():
		err = ctx.Err()
		g.mu.Lock()
		g.cutOff = g.inflight
		g.mu.Unlock()
	}
	g.endStreams()
	g.objects.close()
	return err
}

// RequestsCutOff returns how many requests were still in flight when the context of [Gateway.Shutdown]
// ended.  It returns 0 if that has not happened.
func (g *Gateway) RequestsCutOff() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.cutOff
}

// enter admits a request, unless the gateway is overloaded or shutting down.
func (g *Gateway) enter() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	switch {
	case g.stopping:
		return &refusal{http.StatusServiceUnavailable, "the gateway is shutting down: use another node"}
	case g.inflight >= g.opts.MaxRequests:
		return &refusal{http.StatusServiceUnavailable, fmt.Sprintf("%d requests are in flight, which is the limit: try again", g.inflight)}
	}
	g.inflight++
	return nil
}

func (g *Gateway) leave() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.inflight--
	if g.inflight == 0 && g.stopping {
		close(g.drained)
	}
}

// ServeHTTP implements http.Handler.
func (g *Gateway) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("X-Content-Type-Options", "nosniff") // keeps browsers from running a result as HTML or script
	g.originPolicy.announce(w.Header(), r)
	path := strings.TrimLeft(r.URL.Path, "/")
	if path == "" || path == "pyro" {
		w.Header().Set("Location", "/pyro/")
		w.WriteHeader(http.StatusFound)
		return
	}
	if err := g.serve(w, r, path); err != nil {
		refuse(w, err)
	}
}

// serve answers a request, or returns why it does not.
func (g *Gateway) serve(w http.ResponseWriter, r *http.Request, path string) error {
	path, inside := strings.CutPrefix(path, "pyro/")
	switch {
	case !inside:
		return errNotFound
	case r.Method == http.MethodOptions:
		sendText(w, http.StatusOK, "200 OK")
		return nil
	case r.Method != http.MethodGet && r.Method != http.MethodPost:
		w.Header().Set("Allow", "GET, POST, OPTIONS")
		return &refusal{http.StatusMethodNotAllowed, "Error 405: Method Not Allowed"}
	}
	if err := g.originPolicy.checkHost(r); err != nil {
		return err
	}
	if err := g.enter(); err != nil {
		return err
	}
	defer g.leave()
	if path == "" {
		return g.serveHome(w, r)
	}
	if err := g.originPolicy.checkCaller(r); err != nil {
		return err
	}
	c, err := g.admit(w, r, path)
	if err != nil {
		return err
	}
	if r.Header.Get("Last-Event-ID") == lastEvent {
		// A browser always reconnects after the end of a stream.  This status stops it.
		w.WriteHeader(http.StatusNoContent)
		return nil
	}
	if err := g.serveCall(w, r, c); err != nil {
		g.logTraceback(r.Context(), c, err)
		sendError(w, err)
	}
	return nil
}

// admit checks and parses a request for an object.
func (g *Gateway) admit(w http.ResponseWriter, r *http.Request, path string) (*request, error) {
	object, method, ok := splitPath(path)
	if !ok {
		return nil, errNotFound
	}
	c := &request{object: object, method: method, timeout: g.opts.Timeout}
	if err := c.readQuery(r.URL.RawQuery); err != nil {
		return nil, err
	}
	if g.opts.CheckKey != nil && !g.opts.CheckKey(cmp.Or(r.Header.Get("X-Pyro-Gateway-Key"), c.key)) {
		return nil, &refusal{http.StatusForbidden, "403 Forbidden - incorrect gateway api key"}
	}
	if !g.exposed.Match(object) {
		return nil, &refusal{http.StatusForbidden, "403 Forbidden - access to the requested object has been denied"}
	}
	if err := c.readHeader(r.Header); err != nil {
		return nil, err
	}
	return c, c.readBody(w, r, g.opts.MaxBodyBytes)
}

// splitPath returns the two parts of "NAME/METHOD"; slashes before the last one belong to the name.
func splitPath(path string) (object, method string, ok bool) {
	if path == "" {
		return "", "", false
	}
	slash := strings.LastIndexByte(path[:len(path)-1], '/')
	if slash < 1 {
		return "", "", false
	}
	return path[:slash], path[slash+1:], true
}

// serveCall answers a request for an object.  It returns an error only if it has not begun the
// response.
func (g *Gateway) serveCall(w http.ResponseWriter, r *http.Request, c *request) error {
	id, err := correlationID(r.Header.Get("X-Pyro-Correlation-Id"))
	if err != nil {
		return err
	}
	c.correlationID = id
	if err := g.authorizeEarly(r.Context(), c); err != nil {
		return err
	}
	o, err := g.objects.enter(r.Context(), c.object)
	if err != nil {
		return err
	}
	defer g.objects.leave(o)
	life := core.WithCorrelationID(r.Context(), id)
	if parent := r.Header.Get("traceparent"); parent != "" {
		life = core.WithTraceContext(life, core.TraceContext{Parent: parent, State: r.Header.Get("tracestate")})
	}
	ctx, cancel := context.WithTimeout(life, c.timeout)
	defer cancel()
	d, err := o.describe(ctx, c.method)
	// Authorize before returning err, which could reveal whether and where the object exists.
	if refused := g.authorize(ctx, c, d); refused != nil {
		return refused
	}
	if err != nil {
		return err
	}
	w.Header().Set("X-Pyro-Correlation-Id", formatID(id))
	switch c.method {
	case AboutObject:
		return sendJSON(w, map[string]any{"methods": d.Methods, "attributes": d.Attrs})
	case "$openapi":
		return sendJSON(w, openAPI(c.object, d, g.opts.CheckKey != nil))
	}
	result, err := c.run(ctx, o, d)
	// The server may deny an attribute that the gateway allowed, since it checks attributes by
	// name.
	if errcode.IsCallDenied(err, c.object, c.method) {
		return &refusal{http.StatusForbidden, "403 Forbidden - " + python.ExceptionOf(err).Text()}
	}
	if err != nil {
		return err
	}
	if result.Stream == nil {
		return sendResult(w, c.format, result.Data)
	}
	// The stream may take longer than the call did.
	life, stop := context.WithCancel(life)
	defer stop()
	gatewayLife := g.streamsLife
	if c.format == asEvents {
		gatewayLife = g.eventsLife
	}
	defer context.AfterFunc(gatewayLife, stop)()
	return g.sendStream(life, w, c, result.Stream)
}

// authorizeEarly refuses a request before the object is looked up, if the client may use the member
// neither as a method nor as an attribute.
func (g *Gateway) authorizeEarly(ctx context.Context, c *request) error {
	if strings.HasPrefix(c.method, "$") {
		if g.allowed(ctx, c.object, AboutObject) {
			return nil
		}
	} else if g.allowed(ctx, c.object, c.method) || g.allowed(ctx, c.object, readAttribute) {
		return nil
	}
	return g.authorize(ctx, c, &description{})
}

func (g *Gateway) allowed(ctx context.Context, object, method string) bool {
	if g.opts.Allowed != nil {
		return g.opts.Allowed(ctx, object, method)
	}
	return g.opts.Authorize == nil || g.opts.Authorize(ctx, object, method) == nil
}

// authorize checks the client's permission.  Without a description of the object it is unknown
// whether the member is a method or an attribute, and either permission suffices.
func (g *Gateway) authorize(ctx context.Context, c *request, d *description) error {
	if g.opts.Authorize == nil {
		return nil
	}
	method := c.method
	switch {
	case strings.HasPrefix(method, "$"):
		method = AboutObject
	case d != nil && slices.Contains(d.Attrs, method):
		method = readAttribute
	}
	err := g.opts.Authorize(ctx, c.object, method)
	if err != nil && d == nil && g.opts.Authorize(ctx, c.object, readAttribute) == nil {
		return nil
	}
	if err != nil {
		return unauthorized(err)
	}
	return nil
}

// shownResult is the annotation that names the member whose result goes to an HTTP caller.  A typed
// Python method then masks what its models mask in JSON.  A stock server may copy the annotation to
// calls of its own; the name keeps it from affecting other methods.
const shownResult = "PCGW"

// run makes the call.
func (c *request) run(ctx context.Context, o *object, d *description) (result core.Raw, err error) {
	signature := d.signatures[c.method]
	if signature == nil {
		ctx = core.WithAnnotation(ctx, shownResult, []byte(c.method))
	}
	if slices.Contains(d.Attrs, c.method) {
		if len(c.texts)+len(c.args)+len(c.kwargs) > 0 {
			return result, python.ExceptionClass("builtins.AssertionError").New("attribute lookup can't have query parameters")
		}
		err = o.Attr(ctx, c.method, &result)
		if c.oneway {
			result.Data = nil
		}
		return result, err
	}
	args, err := c.arguments(signature)
	if err == nil && signature == nil {
		ctx, err = c.withTextArguments(ctx)
	}
	switch {
	case err != nil:
		return result, err
	case c.oneway:
		return result, o.CallOneway(ctx, c.method, args...)
	}
	err = o.Call(ctx, c.method, &result, args...)
	return result, err
}
