package otlp

import (
	"context"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/proto"
)

// collector answers each request by a function.
type collector func(*http.Request) *http.Response

func (c collector) RoundTrip(r *http.Request) (*http.Response, error) { return c(r), nil }

func answer(status int, body string, header ...string) *http.Response {
	r := &http.Response{StatusCode: status, Status: http.StatusText(status), Header: http.Header{}, Body: io.NopCloser(strings.NewReader(body))}
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	return r
}

func clientOf(t *testing.T, c collector) *client {
	t.Helper()
	client, err := newClient("collector:4318", "")
	if err != nil {
		t.Fatal(err)
	}
	client.http.Transport = c
	return client
}

func TestRejectedSpans(t *testing.T) {
	t.Parallel()
	const rejected = "\x0a\x09\x08\x02\x12\x05quota"
	for body, want := range map[string]string{
		rejected:             `http://collector:4318/v1/traces rejected 2 spans: "quota"`,
		"\x0a\x00":           "", // an empty partial_success is full success
		"\x0a\x04\x12\x02hi": "", // a warning
		"":                   "",
	} {
		requests := 0
		c := clientOf(t, func(*http.Request) *http.Response { requests++; return answer(http.StatusOK, body) })
		err := c.UploadTraces(t.Context(), nil)
		if requests != 1 || err == nil && want != "" || err != nil && err.Error() != want {
			t.Errorf("%q: got %v after %d requests, want %q after one", body, err, requests, want)
		}
	}
	for end := range len(rejected) {
		c := clientOf(t, func(*http.Request) *http.Response { return answer(http.StatusOK, rejected[:end]) })
		if err := c.UploadTraces(t.Context(), nil); err != nil {
			t.Errorf("an answer that is cut at %d: got %v", end, err)
		}
	}
}

// A redirect that turns the POST into a GET, as to a sign-in page, delivers nothing.
func TestRedirectIsNoSuccess(t *testing.T) {
	t.Parallel()
	c := clientOf(t, func(r *http.Request) *http.Response {
		if r.Method == http.MethodPost {
			return answer(http.StatusFound, "", "Location", "/sign-in")
		}
		return answer(http.StatusOK, "")
	})
	if err := c.UploadTraces(t.Context(), nil); err == nil {
		t.Error("got no error")
	}
}

func TestRetryAfter(t *testing.T) {
	t.Parallel()
	for value, want := range map[string]time.Duration{
		"20":                            20 * time.Second,
		"45":                            45 * time.Second, // longer than an upload may take
		"Sat, 01 Jan 2000 00:00:12 GMT": 12 * time.Second, // simulated time starts at midnight
		"soon":                          firstRetryDelay,
		"-3":                            firstRetryDelay,
		"99999999999999":                maxRetryAfter,
	} {
		synctest.Test(t, func(t *testing.T) {
			begun, requests := time.Now(), 0
			c := clientOf(t, func(*http.Request) *http.Response {
				if requests++; requests == 1 {
					return answer(http.StatusTooManyRequests, "", "Retry-After", value)
				}
				return answer(http.StatusOK, "")
			})
			for requests < 2 {
				ctx, cancel := context.WithTimeout(t.Context(), 29*time.Second)
				if err := c.UploadTraces(ctx, nil); (err == nil) != (requests == 2) {
					t.Errorf("%s: got %v after %d requests", value, err, requests)
				}
				cancel()
			}
			if got := time.Since(begun); got != want {
				t.Errorf("%s: the second request came after %v, want %v", value, got, want)
			}
		})
	}
}

// Each span either reaches the collector or is counted in a report.
func TestFullQueueIsReported(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		var reports []string
		traces, err := Start(t.Context(), Options{Endpoint: "collector:4318", Report: func(err error) {
			mu.Lock()
			defer mu.Unlock()
			reports = append(reports, err.Error())
		}})
		if err != nil {
			t.Fatal(err)
		}
		back := make(chan struct{})
		var arrived atomic.Int64
		traces.client.http.Transport = collector(func(r *http.Request) *http.Response {
			<-back
			var data tracepb.TracesData
			if body, err := io.ReadAll(r.Body); err != nil || proto.Unmarshal(body, &data) != nil {
				return answer(http.StatusBadRequest, "")
			}
			arrived.Add(int64(len(data.ResourceSpans[0].ScopeSpans[0].Spans)))
			return answer(http.StatusOK, "")
		})
		work := func(spans int) {
			for range spans {
				if err := traces.tracer.Run(t.Context(), "work", func(context.Context) error { return nil }); err != nil {
					t.Fatal(err)
				}
			}
			synctest.Wait()
		}
		work(512) // one batch, which hangs
		work(2048 + 100)
		close(back)
		synctest.Wait()
		mu.Lock()
		if len(reports) != 1 || !strings.HasPrefix(reports[0], "100 spans were dropped") || arrived.Load() != 512+2048 {
			t.Errorf("%d spans arrived, reports %q: want %d, and a report of 100", arrived.Load(), reports, 512+2048)
		}
		mu.Unlock()
		traces.Stop()
	})
}
