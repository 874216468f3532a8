package otlp

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/proto"

	"github.com/pyro-cluster/pyro-cluster/internal/backoff"
	"github.com/pyro-cluster/pyro-cluster/internal/deadline"
)

// client sends spans by OTLP over HTTP.  OpenTelemetry's own otlptracehttp would link all of grpc-go,
// several megabytes, because its request message shares a Go package with the gRPC service.  Package
// otlptrace, which only encodes, does not.
type client struct {
	url    string
	header http.Header
	http   *http.Client
	failed atomic.Pointer[error] // error of the latest failed upload

	// notBefore is the end of the collector's Retry-After, which may outlast an upload.  It needs no
	// lock, since the SDK uploads one batch at a time.
	notBefore time.Time

	// life ends with quit.  The SDK gives the last upload a context of its own, which would continue
	// after Stop has given up.
	life context.Context
	quit context.CancelFunc
}

// newClient returns a client for the collector at endpoint: its address, or a URL, to which OTLP's
// path is added.  The headers are those of OpenTelemetry's variables: NAME=VALUE,...
func newClient(endpoint, headers string) (*client, error) {
	if !strings.Contains(endpoint, "://") {
		if _, _, err := net.SplitHostPort(endpoint); err != nil {
			if e, ok := errors.AsType[*net.AddrError](err); ok && strings.Contains(endpoint, "@") {
				return nil, errors.New(e.Err) // without the address, which has a password
			}
			return nil, err
		}
		endpoint = "http://" + endpoint
	}
	u, err := url.Parse(endpoint)
	if err != nil && strings.Contains(endpoint, "@") { // err would quote the password
		return nil, errors.New("invalid URL: percent-encode special characters in the user name and password")
	}
	if err != nil {
		return nil, err
	}
	if u.Scheme != "http" && u.Scheme != "https" || u.Host == "" {
		return nil, fmt.Errorf("%q is no http or https URL", u.Redacted())
	}
	const path = "/v1/traces"
	if !strings.HasSuffix(u.Path, path) {
		u.Path = strings.TrimSuffix(u.Path, "/") + path
	}
	c := &client{url: u.String(), header: http.Header{"Content-Type": {"application/x-protobuf"}}, http: &http.Client{Transport: http.DefaultTransport.(*http.Transport).Clone()}}
	c.http.CheckRedirect = followRedirect
	c.life, c.quit = context.WithCancel(context.Background())
	for pair := range strings.SplitSeq(headers, ",") {
		name, value, ok := strings.Cut(pair, "=")
		if value, err = url.PathUnescape(strings.TrimSpace(value)); err != nil || !ok && pair != "" {
			return nil, errors.New("want NAME=VALUE,NAME=VALUE in the variable with headers for the collector")
		}
		if ok {
			c.header.Set(strings.TrimSpace(name), value)
		}
	}
	return c, nil
}

// Start implements otlptrace.Client.
func (c *client) Start(context.Context) error { return nil }

// Stop implements otlptrace.Client.
func (c *client) Stop(context.Context) error {
	c.http.CloseIdleConnections()
	return nil
}

// The bounds of the backoff between attempts.
const (
	firstRetryDelay = 500 * time.Millisecond
	maxRetryDelay   = 5 * time.Second
)

// UploadTraces implements otlptrace.Client.  While the collector cannot be reached, or asks for
// a pause, it tries again until ctx ends.  Spans that the collector rejects are an error, and are
// not sent again (OTLP specification, "OTLP/HTTP Response").
func (c *client) UploadTraces(ctx context.Context, spans []*tracepb.ResourceSpans) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(c.life, cancel)()
	// In bytes this is an ExportTraceServiceRequest, whose Go package belongs to gRPC.
	body, err := proto.Marshal(&tracepb.TracesData{ResourceSpans: spans})
	if err != nil {
		return err
	}
	if wait := time.Until(c.notBefore); wait > 0 && !deadline.Sleep(ctx, wait) {
		return *c.failed.Load() // the answer that asked for the pause
	}
	for delays := backoff.New(firstRetryDelay, maxRetryDelay); ; {
		again, err := c.post(ctx, body)
		if err == nil || !again {
			return err
		}
		c.failed.Store(&err)
		if !deadline.Sleep(ctx, max(delays.Next(), time.Until(c.notBefore))) {
			return err
		}
	}
}

// post sends a request.  It reports whether the same request may succeed later.
func (c *client) post(ctx context.Context, body []byte) (again bool, err error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, c.url, bytes.NewReader(body))
	if err != nil {
		return false, err
	}
	r.Header = c.header
	reply, err := c.http.Do(r)
	if err != nil {
		return true, err
	}
	defer reply.Body.Close()
	answer, err := io.ReadAll(io.LimitReader(reply.Body, 64<<10))
	if err != nil {
		return true, err
	}
	switch reply.StatusCode {
	case http.StatusTooManyRequests, http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		again, c.notBefore = true, time.Now().Add(retryAfter(reply.Header.Get("Retry-After")))
	case http.StatusOK, http.StatusAccepted, http.StatusNoContent:
		if rejected, why := partialSuccess(answer); rejected > 0 {
			return false, fmt.Errorf("%s rejected %d spans: %.200q", r.URL.Redacted(), rejected, why)
		}
		return false, nil
	}
	return again, fmt.Errorf("%s answered %s", r.URL.Redacted(), reply.Status)
}
