package otlp

import (
	"context"
	"io"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"go.uber.org/goleak"
	"google.golang.org/protobuf/proto"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// collector answers each request by a function.  A nil answer is a refused connection.
type collector func(*http.Request) *http.Response

func (c collector) RoundTrip(r *http.Request) (*http.Response, error) {
	if reply := c(r); reply != nil {
		return reply, nil
	}
	return nil, &net.OpError{Op: "dial", Net: "tcp", Err: os.NewSyscallError("connect", syscall.ECONNREFUSED)}
}

func answer(status int, body string, header ...string) *http.Response {
	r := &http.Response{StatusCode: status, Status: http.StatusText(status), Header: http.Header{}, Body: io.NopCloser(strings.NewReader(body))}
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	return r
}

// exportSpan sends one span to c and stops.  It returns the reports of lost spans.
func exportSpan(t *testing.T, opts Options, c collector) (lost []string) {
	t.Helper()
	opts.Report = func(err error) { lost = append(lost, err.Error()) }
	traces, err := StartWithVariables(t.Context(), opts)
	if err != nil || traces == nil {
		t.Fatalf("got %v, %v", traces, err)
	}
	if c != nil {
		traces.transport.next = c
	}
	if err := traces.tracer.Run(t.Context(), "work", func(context.Context) error { return nil }); err != nil {
		t.Fatal(err)
	}
	traces.Stop()
	return lost
}

// Spans either arrive or are reported, and the program ends soon and leaves nothing behind.
func TestAnswersOfTheCollector(t *testing.T) {
	t.Parallel()
	const rejected = "\x0a\x09\x08\x02\x12\x05quota"
	ok := func() *http.Response { return answer(http.StatusOK, "") }
	for _, test := range []struct {
		name    string
		answers []*http.Response // the last one repeats
		lost    string
		atLeast time.Duration
	}{
		{"accepted", []*http.Response{ok()}, "", 0},
		{"busy, unreachable, accepted", []*http.Response{answer(503, ""), nil, ok()}, "", 0},
		{"a pause", []*http.Response{answer(429, "", "Retry-After", "2"), ok()}, "", 2 * time.Second},
		{"refused", []*http.Response{answer(400, ""), ok()}, "Bad Request", 0},
		{"rejected", []*http.Response{answer(200, rejected, "Content-Type", "application/x-protobuf")}, "quota", 0},
		{"a sign-in page", []*http.Response{answer(302, "", "Location", "/sign-in"), ok()}, "Found", 0},
		{"busy for ever", []*http.Response{answer(503, "")}, "http://collector:4318/v1/traces answered Service Unavailable", flushTimeout},
		{"unreachable for ever", []*http.Response{nil}, "connection refused", flushTimeout},
	} {
		synctest.Test(t, func(t *testing.T) {
			begun, requests := time.Now(), 0
			lost := exportSpan(t, Options{Endpoint: "collector:4318"}, func(*http.Request) *http.Response {
				requests++
				return test.answers[min(requests, len(test.answers))-1]
			})
			isReported := slices.ContainsFunc(lost, func(text string) bool { return strings.Contains(text, test.lost) })
			if isReported != (test.lost != "") {
				t.Errorf("%s: got the reports %q, want %q", test.name, lost, test.lost)
			}
			if took := time.Since(begun); took < test.atLeast || took > flushTimeout {
				t.Errorf("%s: took %v", test.name, took)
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
		traces.transport.next = collector(func(r *http.Request) *http.Response {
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
