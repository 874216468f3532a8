// Package support is the node's end of "pyro-cluster support bundle": the object that serves its
// log, settings, metrics and profiles, and the redaction of secrets that both ends apply.
package support

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"runtime"
	"runtime/pprof"
	"sync"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/common/expfmt"

	"errors"
	"io"
	"os"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// ObjectID is the object that serves a node's diagnostics to administrators.
const ObjectID = "Pyro.Support"

// Parts lists the files that each node contributes to a bundle.
var Parts = []struct{ Name, About string }{
	{"log.txt", "the end of the node's log"},
	{"config.json", "its settings, and where each comes from"},
	{"metrics.txt", "its metrics, as Prometheus reads them"},
	{"goroutines.txt", "what it was doing: all goroutines"},
	{"heap.pprof", `what its memory is used for, for "go tool pprof"`},
	{"runtime.json", "its version of Go, memory and processors"},
}

// Setting is a flag, its value, and where that comes from.
type Setting struct {
	Flag  string `json:"flag"`
	Value string `json:"value"`
	From  string `json:"from"`
}

// Servant returns the object that serves a node's [Parts].  log returns the end of the node's log, and
// may be nil.  authorize refuses callers without the admin permission.
func Servant(log func() []byte, settings any, metrics prometheus.Gatherer, authorize func(ctx context.Context) error) *expose.Servant {
	if log == nil {
		log = func() []byte { return nil }
	}
	parts := map[string]func() ([]byte, error){
		"log.txt":        func() ([]byte, error) { return log(), nil },
		"config.json":    func() ([]byte, error) { return json.MarshalIndent(settings, "", "  ") },
		"metrics.txt":    func() ([]byte, error) { return MetricsText(metrics) },
		"goroutines.txt": func() ([]byte, error) { return profile("goroutine", 1) },
		"heap.pprof":     func() ([]byte, error) { return profile("heap", 0) },
		"runtime.json":   runtimeState,
	}
	return &expose.Servant{Class: "Support", Doc: "Tells administrators about this node, for pyro-cluster support bundle.", Methods: []expose.Method{{
		Name: "read", Params: []expose.Param{{Name: "part"}}, Contract: expose.ReadOnly,
		Func: func(ctx context.Context, args []any) (any, error) {
			if err := authorize(ctx); err != nil {
				return nil, err
			}
			name, _ := args[0].(string)
			part := parts[name]
			if part == nil {
				return nil, python.ValueError.New("there is no part %q", name)
			}
			text, err := part()
			if err == nil {
				text = NewRedactor(nil).RedactFile(name, text) // secrets do not even leave the node
			}
			return text, err
		},
	}}}
}

// MetricsText returns metrics in Prometheus's text format.
func MetricsText(g prometheus.Gatherer) ([]byte, error) {
	families, err := g.Gather()
	var b bytes.Buffer
	for _, f := range families { // partial results are better than none
		if _, err := expfmt.MetricFamilyToText(&b, f); err != nil {
			return nil, err
		}
	}
	if b.Len() == 0 {
		return nil, err
	}
	return b.Bytes(), nil
}

func profile(name string, debug int) ([]byte, error) {
	var b bytes.Buffer
	err := pprof.Lookup(name).WriteTo(&b, debug)
	return b.Bytes(), err
}

func runtimeState() ([]byte, error) {
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return json.MarshalIndent(map[string]any{
		"go": runtime.Version(), "os": runtime.GOOS, "arch": runtime.GOARCH, "processors": runtime.NumCPU(), "gomaxprocs": runtime.GOMAXPROCS(0),
		"goroutines": runtime.NumGoroutine(), "heap_bytes": m.HeapAlloc, "system_bytes": m.Sys, "collections": m.NumGC,
		"last_pause": fmt.Sprint(m.PauseNs[(m.NumGC+255)%256], "ns"),
	}, "", "  ")
}

// tailBytes is how much of a log is kept.
const tailBytes = 1 << 20

// Tail keeps the latest lines that are written to it.  It is safe for concurrent use.
type Tail struct {
	mu   sync.Mutex // guards text
	text []byte
}

// Write implements io.Writer.
func (t *Tail) Write(p []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.text = append(t.text, p...)
	if len(t.text) > 2*tailBytes {
		t.text = append([]byte(nil), latest(t.text)...)
	}
	return len(p), nil
}

// Bytes returns a copy of the latest lines.
func (t *Tail) Bytes() []byte {
	t.mu.Lock()
	defer t.mu.Unlock()
	return bytes.Clone(latest(t.text))
}

// latest returns the last lines of a text, tailBytes at most.
func latest(text []byte) []byte {
	if len(text) <= tailBytes {
		return text
	}
	text = text[len(text)-tailBytes:]
	return text[bytes.IndexByte(text, '\n')+1:] // drop the partial first line
}

// TailFile returns the last lines of a file.
func TailFile(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()

	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() {
		return nil, errors.New("is no ordinary file")
	}

	if _, err := f.Seek(max(0, info.Size()-tailBytes-1), io.SeekStart); err != nil {
		return nil, err
	}
	text, err := io.ReadAll(io.LimitReader(f, tailBytes+1))
	return latest(text), err
}
