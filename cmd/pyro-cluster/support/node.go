package support

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"runtime"
	"runtime/pprof"
	"strings"
	"sync"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/common/expfmt"
	"github.com/spf13/pflag"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// ObjectID is the object by which a node tells about itself to those who may administer the
// cluster.
const ObjectID = "Pyro.Support"

// Node is what a node knows for a bundle.
type Node struct {
	Log      *Tail // of the node
	settings []setting
}

// setting is a flag, its value, and where that comes from.
type setting struct {
	Flag  string `json:"flag"`
	Value string `json:"value"`
	From  string `json:"from"`
}

// NewNode returns what a node with these flags knows.  Origin says where the value of a flag comes
// from.
func NewNode(flags *pflag.FlagSet, origin func(*pflag.Flag) string) *Node {
	return &Node{new(Tail), settingsOf(flags, origin)}
}

func settingsOf(flags *pflag.FlagSet, origin func(*pflag.Flag) string) []setting {
	var all []setting
	flags.VisitAll(func(f *pflag.Flag) {
		if f.Name != "help" && f.Name != "show-config" {
			all = append(all, setting{f.Name, f.Value.String(), origin(f)})
		}
	})
	return all
}

// Servant returns the object for bundles.  Authorize refuses those who may not administer the
// cluster.
func (n *Node) Servant(metrics prometheus.Gatherer, authorize func(ctx context.Context) error) *expose.Servant {
	parts := map[string]func() ([]byte, error){
		"log.txt":        func() ([]byte, error) { return n.Log.bytes(), nil },
		"config.json":    func() ([]byte, error) { return json.MarshalIndent(n.settings, "", "  ") },
		"metrics.txt":    func() ([]byte, error) { return metricsText(metrics) },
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
			if err == nil && !strings.HasSuffix(name, ".pprof") {
				text = []byte(newCleaner(nil).clean(string(text))) // what need not travel stays here
			}
			return text, err
		},
	}}}
}

func metricsText(g prometheus.Gatherer) ([]byte, error) {
	families, err := g.Gather()
	var b bytes.Buffer
	for _, f := range families { // what can be read, even if something else cannot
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

// tailBytes is the least that a node keeps when it trims the log that it remembers.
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
	if t.text = append(t.text, p...); len(t.text) > 2*tailBytes {
		t.text = append([]byte(nil), latest(t.text)...)
	}
	return len(p), nil
}

func (t *Tail) bytes() []byte {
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
	return text[bytes.IndexByte(text, '\n')+1:] // a whole line
}
