package otlp

import (
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/exporters/otlp/otlptrace"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
)

// retries start soon, because a command waits only for flushTimeout.
var retries = otlptracehttp.RetryConfig{
	Enabled: true, InitialInterval: 500 * time.Millisecond, MaxInterval: 5 * time.Second, MaxElapsedTime: 30 * time.Second,
}

// newClient returns OpenTelemetry's client for a collector, and the transport beneath it.
func newClient(collector *url.URL, v variables) (otlptrace.Client, *transport, error) {
	headers, err := v.headers()
	if err != nil {
		return nil, nil, err
	}
	// The exporter drops credentials from the URL, so send them in a header.
	if user := collector.User; user != nil && headers["Authorization"] == "" {
		password, _ := user.Password()
		headers["Authorization"] = "Basic " + base64.StdEncoding.EncodeToString([]byte(user.Username()+":"+password))
	}
	connections := http.DefaultTransport.(*http.Transport).Clone()
	if collector.Scheme == "https" {
		if connections.TLSClientConfig, err = v.tlsConfig(); err != nil {
			return nil, nil, err
		}
	}
	t := &transport{next: connections, closeIdle: connections.CloseIdleConnections, query: collector.RawQuery}
	return otlptracehttp.NewClient(
		otlptracehttp.WithEndpointURL(collector.String()),
		otlptracehttp.WithHeaders(headers),
		otlptracehttp.WithRetry(retries),
		// With a TLS configuration from the environment, the exporter would refuse an http URL.
		otlptracehttp.WithTLSClientConfig(nil),
		otlptracehttp.WithHTTPClient(&http.Client{Transport: t, Timeout: v.timeout(), CheckRedirect: followRedirect}),
	), t, nil
}

// transport sends the exporter's requests, and remembers why the latest one failed.  The exporter
// reports an error only after its last retry, long after a command has exited.
type transport struct {
	next      http.RoundTripper
	closeIdle func()
	query     string // the query of the collector's URL, which the exporter drops
	failed    atomic.Pointer[error]
}

// RoundTrip implements http.RoundTripper.
func (t *transport) RoundTrip(r *http.Request) (*http.Response, error) {
	address := r.URL.Redacted()
	if isRedirect := r.Response != nil; !isRedirect && t.query != "" {
		r = r.Clone(r.Context())
		r.URL.RawQuery = t.query
	}
	reply, err := t.next.RoundTrip(r)
	switch {
	case err != nil:
		t.failed.Store(new(fmt.Errorf("%s: %w", address, err)))
	case reply.StatusCode >= http.StatusBadRequest:
		t.failed.Store(new(fmt.Errorf("%s answered %s", address, reply.Status)))
	default:
		t.failed.Store(nil)
	}
	return reply, err
}

// followRedirect follows only redirects that keep the request's body.  Other redirects turn the POST
// into a GET, which would succeed without delivering any spans.
func followRedirect(r *http.Request, via []*http.Request) error {
	if r.Method != http.MethodPost {
		return http.ErrUseLastResponse
	}
	if len(via) >= 10 {
		return errors.New("too many redirects")
	}
	return nil
}
