package workload

import (
	"fmt"
	"math"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
)

// history is what the clients of a workload did and saw.
type history struct {
	path  string // path of the history's files, without an extension
	start time.Time

	mu      sync.Mutex // guards what follows
	ops     []porcupine.Operation
	unknown int // operations of unknown outcome
}

// newHistory returns a history that is written to a file if the test fails.
func (c *Clients) newHistory(name string) *history {
	h := &history{path: filepath.Join(c.config.Artifacts, name), start: time.Now()}
	c.enough["known outcomes in the history of "+name] = h.isEnough
	c.t.Cleanup(func() {
		if c.t.Failed() {
			h.keep(c.t)
		}
	})
	return h
}

// record notes an operation that has just returned.  call is when it began, counted from h.start.
func (h *history) record(client int, call time.Duration, in, out any, unknown bool) {
	ret := int64(time.Since(h.start))
	h.mu.Lock()
	defer h.mu.Unlock()
	if unknown {
		ret = math.MaxInt64
		h.unknown++
	}
	h.ops = append(h.ops, porcupine.Operation{ClientId: client, Input: in, Call: int64(call), Output: out, Return: ret})
}

func (h *history) isEnough() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.ops) > 0 && h.unknown <= len(h.ops)/10
}

// maxSteps bounds Porcupine's search.  A timeout would never expire in simulated time.
const maxSteps = 100_000_000

// check checks that the history is linearizable, and otherwise keeps a picture of it.  Its clients
// have stopped.
func (h *history) check(t *testing.T, model porcupine.Model) {
	t.Helper()
	t.Logf("%s: %d operations, %d of unknown outcome", filepath.Base(h.path), len(h.ops), h.unknown)
	var steps atomic.Int64
	bounded := model
	bounded.Step = func(state, input, output any) (bool, any) {
		if steps.Add(1) > maxSteps {
			return false, state
		}
		return model.Step(state, input, output)
	}
	if result, info := porcupine.CheckOperationsVerbose(bounded, h.ops, 0); result != porcupine.Ok {
		t.Errorf("the history is not linearizable (%d of at most %d steps): see %s.html", steps.Load(), maxSteps, h.path)
		if err := porcupine.VisualizePath(model, info, h.path+".html"); err != nil {
			t.Error(err)
		}
	}
}

// keep writes the history to a file, a line for each operation.
func (h *history) keep(t *testing.T) {
	h.mu.Lock()
	defer h.mu.Unlock()
	text := fmt.Appendf(nil, "times count from %s\n", h.start.Format(time.RFC3339Nano))
	for _, op := range h.ops {
		text = fmt.Appendf(text, "client %d from %v to %v: %+v -> %+v\n", op.ClientId, time.Duration(op.Call), time.Duration(op.Return), op.Input, op.Output)
	}
	if err := os.WriteFile(h.path+".txt", text, 0o666); err != nil {
		t.Error(err)
	}
}
