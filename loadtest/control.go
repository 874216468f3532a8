package loadtest

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/report"
	"github.com/pyro-cluster/pyro-cluster/loadtest/internal/traffic"
)

// ControlObject is the id of the object through which a run with [Settings.Control] is steered
// while it generates load:
//
//	phase(name)  starts a phase, and returns the results of the previous one: its fields in the report except the histogram,
//	             and failed, the sum of its errors; during the warm-up it waits for that to end
//	stop()       ends the load as if its time were over; calls in flight are canceled, and not counted
const ControlObject = "loadtest.control"

const (
	// maxMarks limits the phases that the control object may begin, since each takes some
	// kilobytes.
	maxMarks       = 1000
	maxMarkRunes   = 100
	controlGoodbye = time.Second // time to send the reply to stop()
)

// errStopped is the cause with which the control object's stop() cancels the load.
var errStopped = errors.New("told to stop")

// control is the control object and its daemon.
type control struct {
	daemon *core.Daemon
	begun  <-chan struct{} // closed when recording has begun
	mark   func(name string) (traffic.Phase, error)
	stop   func()
}

// listenControl binds the address early, so that a bad address fails before anything starts.
// Clients that connect wait until serve is called.
func listenControl(address string) (*control, error) {
	ln, err := net.Listen("tcp", address)
	if err != nil {
		return nil, fmt.Errorf("--control: %w", err)
	}
	d, err := core.NewDaemon(ln, core.DaemonOptions{})
	if err != nil {
		return nil, fmt.Errorf("--control: %w", err)
	}
	return &control{daemon: d}, nil
}

// serve serves the control object in the background until end is called.
func (c *control) serve() (end func(), err error) {
	if _, err := c.daemon.Register(ControlObject, c.servant(), expose.Options{}); err != nil {
		return nil, err
	}
	served := make(chan struct{})
	go func() {
		defer close(served)
		_ = c.daemon.Serve(context.Background()) // Shutdown ends it; clients notice any other failure
	}()
	return func() {
		ctx, cancel := context.WithTimeout(context.Background(), controlGoodbye)
		defer cancel()
		_ = c.daemon.Shutdown(ctx) // a connection that does not end in time is cut off
		<-served
	}, nil
}

func (c *control) servant() *expose.Servant {
	return &expose.Servant{Class: "LoadtestControl", Methods: []expose.Method{
		{Name: "phase", Params: []expose.Param{{Name: "name"}}, Func: func(ctx context.Context, args []any) (any, error) {
			return c.phase(ctx, args[0])
		}},
		{Name: "stop", Func: func(context.Context, []any) (any, error) {
			c.stop()
			return nil, nil
		}},
	}}
}

func (c *control) phase(ctx context.Context, arg any) (any, error) {
	name, ok := arg.(string)
	if err := checkMark(name); !ok || err != nil {
		return nil, python.ValueError.New("phase(%.100q): want a name of 1 to %d printable characters", fmt.Sprint(arg), maxMarkRunes)
	}
	select {
	case <-c.begun:
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	ended, err := c.mark(name)
	if err != nil {
		return nil, python.ValueError.New("%v", err)
	}
	return phaseDict(phase(ended)), nil
}

func checkMark(name string) error {
	if n := len([]rune(name)); n < 1 || n > maxMarkRunes || strings.ContainsFunc(name, func(r rune) bool { return !unicode.IsPrint(r) }) {
		return errors.New("not a name")
	}
	return nil
}

// phaseDict converts a phase to a dict with the keys that it has in the JSON report.
func phaseDict(p report.Phase) map[string]any {
	errs := map[string]any{}
	for kind, n := range p.Errors {
		errs[kind] = n
	}
	return map[string]any{
		"name": p.Name, "from_s": p.From, "to_s": p.To, "rate": p.Rate,
		"good": p.Good, "failed": p.Failed(), "errors": errs,
		"longest_gap_ms": p.GapMS, "first_good_ms": p.FirstGoodMS,
		"latency": map[string]any{
			"count": p.Latency.Count, "mean_us": p.Latency.Mean, "p50_us": p.Latency.P50, "p90_us": p.Latency.P90, "p95_us": p.Latency.P95,
			"p99_us": p.Latency.P99, "p999_us": p.Latency.P999, "p9999_us": p.Latency.P9999, "max_us": p.Latency.Max,
		},
	}
}

// checkControl validates the address of --control.
func checkControl(address string) error {
	host, port, err := net.SplitHostPort(address)
	_, portErr := strconv.ParseUint(port, 10, 16)
	if err != nil || portErr != nil || host == "" || net.ParseIP(host).IsUnspecified() {
		return fmt.Errorf("--control is %q: give host:port, such as localhost:9094; port 0 picks one", address)
	}
	return nil
}
