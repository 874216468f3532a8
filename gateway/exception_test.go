package gateway

import (
	"fmt"
	"iter"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// failing raises exceptions as a Python server would.  What a client must not see has the word "private".
type failing struct{}

func (failing) Raise(kind string) error {
	traceback := []string{"private source\n"}
	own := &python.Exception{Class: "shop.Declined", Args: []any{"no tea"}, Attributes: map[string]any{"left": 0}, Traceback: traceback}
	library := &python.Exception{
		Class: "subprocess.CalledProcessError", Args: []any{"private command"},
		Attributes: map[string]any{"_pyroLibrary": true, "output": "private output"}, Traceback: traceback,
	}
	return map[string]*python.Exception{
		"own":     own,
		"library": library,
		"group":   {Class: "builtins.ExceptionGroup", Args: []any{"two", []any{own, library}}, Traceback: traceback},
		"holder": {Class: python.ValueError, Traceback: traceback, Attributes: map[string]any{
			"causes": map[string]any{"first": python.ClassDict{Class: "shop.Step", Attrs: map[string]any{"error": library}}},
		}},
		"long": {Class: python.ValueError, Traceback: []string{"private source", strings.Repeat("x", 1<<20), "the end"}},
	}[kind]
}

func (f failing) Items(kind string) iter.Seq2[int, error] {
	return func(yield func(int, error) bool) {
		if yield(1, nil) {
			yield(0, f.Raise(kind))
		}
	}
}

// lockedLog collects a log that several goroutines write.
type lockedLog struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *lockedLog) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

func (l *lockedLog) take() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	defer l.text.Reset()
	return l.text.String()
}

func TestExceptionsKeepServerDataInTheLog(t *testing.T) {
	t.Parallel()
	var log lockedLog
	w := newTestbed(t, Options{Logger: slog.New(slog.NewTextHandler(&log, nil))})
	uri, err := w.daemon.Register("failing", failing{}, expose.Options{Params: map[string][]string{"raise": {"kind"}, "items": {"kind"}}})
	if err != nil {
		t.Fatal(err)
	}
	w.set("http.failing", uri)

	const (
		id      = "0af76519-16cd-43dd-8448-eb211c80319c"
		own     = `{"__class__": "shop.Declined", "__exception__": true, "args": ["no tea"], "attributes": {"left": 0}}`
		library = `{"__class__": "subprocess.CalledProcessError", "__exception__": true, "args": [], "attributes": {}}`
	)
	for kind, want := range map[string]string{"own": own, "library": library, "group": own + ", " + library, "holder": library, "long": "ValueError"} {
		for _, call := range []string{"raise?", "items?$format=ndjson&", "items?$format=events&", "items?$format=csv&"} {
			path := fmt.Sprintf("http.failing/%skind=%s", call, kind)
			status, body := w.get(t, path, "X-Pyro-Correlation-Id", id)
			if !strings.Contains(body, want) || strings.Contains(body, "private") || (call == "raise?" && status != http.StatusInternalServerError) {
				t.Errorf("%s: got %d %.500s\nwant %s, and nothing private", path, status, body, want)
			}
			logged := log.take()
			if !strings.Contains(logged, "private source") || strings.Count(logged, id) != 1 || len(logged) > 2*maxLoggedBytes {
				t.Errorf("%s: got the log %.500s\nwant one bounded traceback with the correlation id", path, logged)
			}
		}
	}
}
