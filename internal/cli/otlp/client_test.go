package otlp

import (
	"context"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"go.uber.org/goleak"
	"google.golang.org/protobuf/proto"
)

// answers is a collector that answers with one status after the other.
type answers struct {
	statuses []int
	got      []*http.Request
	spans    int
}

func (a *answers) RoundTrip(r *http.Request) (*http.Response, error) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return nil, err
	}
	var data tracepb.TracesData
	if err := proto.Unmarshal(body, &data); err != nil {
		return nil, err
	}
	a.got, a.spans = append(a.got, r), len(data.ResourceSpans)
	status := a.statuses[min(len(a.got), len(a.statuses))-1]
	if status == 0 {
		return nil, io.ErrUnexpectedEOF
	}
	return &http.Response{StatusCode: status, Status: http.StatusText(status), Body: io.NopCloser(strings.NewReader("{}"))}, nil
}

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestUpload(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name     string
		statuses []int
		sent     int
		took     time.Duration
		err      string
	}{
		{"taken", []int{200}, 1, 0, ""},
		{"busy, away, taken", []int{503, 0, 200}, 3, firstRetryDelay + 2*firstRetryDelay, ""},
		{"refused", []int{400}, 1, 0, "http://collector:4318/v1/traces answered Bad Request"},
		{"busy for ever", []int{429}, 5, 10 * time.Second, "http://collector:4318/v1/traces answered Too Many Requests"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c, err := newClient("collector:4318", "Authorization=Bearer%20x, b=2")
				if err != nil {
					t.Fatal(err)
				}
				a := &answers{statuses: tt.statuses}
				c.http.Transport = a
				ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
				defer cancel()
				begun := time.Now()
				err = c.UploadTraces(ctx, []*tracepb.ResourceSpans{{}, {}})
				if err == nil && tt.err != "" || err != nil && err.Error() != tt.err {
					t.Errorf("got %v, want %q", err, tt.err)
				}
				if len(a.got) != tt.sent || time.Since(begun) != tt.took || a.spans != 2 {
					t.Errorf("sent %d spans %d times in %v, want 2, %d times in %v", a.spans, len(a.got), time.Since(begun), tt.sent, tt.took)
				}
				if h := a.got[0].Header; h.Get("Authorization") != "Bearer x" || h.Get("B") != "2" || h.Get("Content-Type") != "application/x-protobuf" {
					t.Errorf("headers: got %v", h)
				}
			})
		})
	}
}

func TestEndpoints(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct{ endpoint, headers, url, err string }{
		{"localhost:4318", "", "http://localhost:4318/v1/traces", ""},
		{"https://c.example.org", "", "https://c.example.org/v1/traces", ""},
		{"https://c.example.org/otlp/", "", "https://c.example.org/otlp/v1/traces", ""},
		{"https://c.example.org/v1/traces", "", "https://c.example.org/v1/traces", ""},
		{"4318", "", "", "address 4318: missing port in address"},
		{"grpc://c:4317", "", "", `"grpc://c:4317" is no http or https URL`},
		{"ftp://me:secret@c", "", "", `"ftp://me:xxxxx@c" is no http or https URL`},
		{"c:4318", "secret", "", "want NAME=VALUE,NAME=VALUE in the variable with headers for the collector"},
	} {
		c, err := newClient(tt.endpoint, tt.headers)
		switch {
		case err != nil && err.Error() != tt.err, err == nil && tt.err != "":
			t.Errorf("%s: got error %v, want %q", tt.endpoint, err, tt.err)
		case err == nil && c.url != tt.url:
			t.Errorf("%s: got %s, want %s", tt.endpoint, c.url, tt.url)
		}
	}
}

// TestStopWithoutCollector: the program ends soon although its last spans go nowhere, and leaves
// nothing behind.
func TestStopWithoutCollector(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var lost []string
		traces, err := Start(t.Context(), Options{Endpoint: "collector:4318", Report: func(err error) { lost = append(lost, err.Error()) }})
		if err != nil {
			t.Fatal(err)
		}
		traces.client.http.Transport = &answers{statuses: []int{503}}
		if err := traces.tracer.Run(t.Context(), "work", func(context.Context) error { return nil }); err != nil {
			t.Fatal(err)
		}
		begun := time.Now()
		traces.Stop()
		if took := time.Since(begun); took != flushTimeout {
			t.Errorf("took %v, want %v", took, flushTimeout)
		}
		synctest.Wait()
		if want := "http://collector:4318/v1/traces answered Service Unavailable"; !slices.Contains(lost, want) {
			t.Errorf("told %q, want %q in it", lost, want)
		}
	})
}
