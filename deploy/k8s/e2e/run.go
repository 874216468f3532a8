package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"
)

// testRun is the state of one run of the end-to-end test.
type testRun struct {
	opts  options
	kube  kubectl
	out   io.Writer // receives progress messages
	began time.Time

	observer observer
	registry *registrar
	nodes    workload   // the StatefulSet
	servers  workload   // the Deployment
	banks    []workload // the Deployments of bankNames, or later the charts' banks in Python and Go
	watch    string     // the Kubernetes node of the observer
	callers  string     // the pod or the Deployment of the Python callers

	namespaces []kubectl // those that the test has created

	undo []undo // pending cleanup actions
}

// undo is a cleanup action for a step that may be interrupted.
type undo struct {
	what string
	do   func(ctx context.Context) error
}

// part says what is installed during a step.  The parts run in this order.
type part int

const (
	withLoadTest part = iota // the manifests, under a load test
	withBanks                // also the examples' banks, under Python callers
	withCharts               // both charts in a new namespace, under Python callers
)

// of returns the steps that belong to the part.
func (p part) of(steps []step) []step {
	return slices.DeleteFunc(slices.Clone(steps), func(st step) bool { return st.part != p })
}

// step is one thing that happens to the cluster.
type step struct {
	key     string // the step's name in -only
	name    string
	planned bool // no call may fail
	part    part
	needs   []command // the step is skipped unless these commands are set
	run     func(ctx context.Context) (note string, err error)
}

// settle is the wait after a step, so that all calls affected by it have ended.
const settle = callTimeout + time.Second

// firstNameLimit is the timeout for the first registration.
const firstNameLimit = time.Minute

// say prints a progress message.
func (s *testRun) say(format string, args ...any) {
	fmt.Fprintf(s.out, "%6.1fs  %s\n", time.Since(s.began).Seconds(), fmt.Sprintf(format, args...))
}

// onUndo registers a cleanup action for the end of the test.  Calling done cancels it.
func (s *testRun) onUndo(what string, do func(ctx context.Context) error) (done func()) {
	s.undo = append(s.undo, undo{what, do})
	n := len(s.undo) - 1
	return func() { s.undo[n].do = nil }
}

// putRight runs the pending cleanup actions, the latest first.
func (s *testRun) putRight(ctx context.Context) error {
	var errs []error
	for _, u := range slices.Backward(s.undo) {
		if u.do == nil {
			continue
		}
		s.say("%s", u.what)
		if err := u.do(ctx); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", u.what, err))
		}
	}
	s.undo = nil
	return errors.Join(errs...)
}

// meter measures the steps.
type meter interface {
	begin(ctx context.Context, name string) (phase, error)
	names(ctx context.Context) (map[string]string, error)
}

// tell runs the steps one after the other while calls and registrations go on, and appends a row
// for each to res.  The rows are complete also when it returns an error.
func (s *testRun) tell(ctx context.Context, m meter, steps []step, res *result) (err error) {
	registering, cancel := context.WithCancel(ctx)
	ended := make(chan struct{})
	go func() { defer close(ended); s.registry.run(registering) }()
	defer func() { cancel(); <-ended }()
	// The first registration includes connecting to the cluster, so it must not count for any step.
	err = waitFor(ctx, firstNameLimit, "the first registration", func(context.Context) (string, error) { return s.registry.noneYet(), nil })
	if err != nil {
		return err
	}
	s.registry.take()

	var open *row // the row whose phase has not ended yet
	end := func(next string) error {
		p, err := m.begin(ctx, next)
		if err == nil && open != nil {
			open.addPhase(p)
			open.addRegistrations(s.registry.take())
			s.sayRow(open)
			open = nil
		}
		return err
	}
	for _, st := range steps {
		r := &row{Step: st.name, Planned: st.planned, NotRun: missing(st.needs)}
		if r.NotRun != "" {
			s.say("%s: not run: %s", st.name, r.NotRun)
			res.Steps = append(res.Steps, r)
			continue
		}
		if err := end(st.name); err != nil {
			return err
		}
		res.Steps = append(res.Steps, r)
		open = r
		s.say("%s", st.name)
		if err := s.step(ctx, m, st, r); err != nil {
			_ = end("broken off")
			return fmt.Errorf("%s: %w", st.name, err)
		}
	}
	return end("afterwards")
}

// step runs one step, waits for its effects to settle, and checks for lost names.
func (s *testRun) step(ctx context.Context, m meter, st step, r *row) error {
	began := time.Now()
	note, err := st.run(ctx)
	r.Seconds, r.Note = time.Since(began).Seconds(), note
	if err != nil {
		return err
	}
	pause(ctx, settle)
	// Copy the acknowledged names before listing, or a name registered in between would count as
	// lost.  Later names are checked after the next step.
	acked := s.registry.acknowledged()
	there, err := m.names(ctx)
	if err != nil {
		return fmt.Errorf("list the names: %w", err)
	}
	r.addLost(len(acked), lost(acked, there))
	return nil
}

func (s *testRun) sayRow(r *row) {
	s.say("  %.1f s, %d calls, %d failed, longest gap %s; %d registrations, %d failed, longest gap %s; lost %d of %d", r.Seconds,
		r.Calls, r.FailedCalls, millis(r.GapMS), r.Registered, r.FailedRegistrations, millis(r.RegistrationGapMS), r.Lost, r.Acknowledged)
	for _, text := range r.missed() {
		s.say("  MISSED %s", text)
	}
}

// lateGenerator is the scheduling lag from which the result warns that gaps may come from the
// generator's machine.
const lateGenerator = 50 * time.Millisecond

// doubtsIn returns the problems in a load test's report, plus a warning if the generator lagged.
func doubtsIn(report json.RawMessage) ([]string, error) {
	var r struct {
		Problems  []string `json:"problems"`
		Generator struct {
			Lag struct {
				P99 float64 `json:"p99_us"`
				Max float64 `json:"max_us"`
			} `json:"lag"`
		} `json:"generator"`
	}
	if err := json.Unmarshal(report, &r); err != nil {
		return nil, fmt.Errorf("the load test's report: %w", err)
	}
	doubts := append([]string{}, r.Problems...)
	if lag := r.Generator.Lag; lag.Max*float64(time.Microsecond) > float64(lateGenerator) {
		doubts = append(doubts, fmt.Sprintf("the generator itself was late by up to %s (p99 %s), because its machine had no time for it: gaps up to that length may be the machine's",
			millis(lag.Max/1000), millis(lag.P99/1000)))
	}
	return doubts, nil
}
