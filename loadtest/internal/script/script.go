// Package script runs the tasks and the checks of a user's Python script, which declares them with
// pyro_cluster.load.
//
// The generator stays in Go, so that schedule, phases and latencies are those of every other workload.
// It asks a Python process for one task at a time, and that process runs each on a thread.
package script

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/report"
	"github.com/pyro-cluster/pyro-cluster/loadtest/internal/pyproc"
)

// Options configure a [Script].
type Options struct {
	Path          string
	Python        string   // the interpreter, which has pyro_cluster
	Env           []string // variables that it gets in addition, as NAME=VALUE
	Processes     int
	NoPin         bool   // lets the tasks of a process use all cores
	Seed          uint64 // seeds the random numbers of the tasks
	ImportTimeout time.Duration
	TaskTimeout   time.Duration // a task that runs longer is cut off
	Show          func(line string)
	Log           io.Writer   // gets all that the script prints, and Show the first lines; may be nil
	Ended         func(error) // called if a process exits by itself after the start
}

// Task is a function of the script.
type Task struct {
	Name   string `json:"name"`
	Weight int    `json:"weight"`
}

// Script is a script that its processes have imported.  It is safe for concurrent use.
type Script struct {
	Tasks  []Task
	Checks []string // the names of the functions that surround the load

	opts      Options
	output    *output
	processes []*process
	closing   chan struct{}
	watching  sync.WaitGroup

	mu     sync.Mutex // protects what follows
	seeds  map[string]*rand.Rand
	counts map[string]Counts
	wrong  []report.WrongAnswer
	unread map[string]bool // the tasks that have returned an unread stream
}

// Start starts the processes, and waits until each has imported the script.  The caller calls Close.
func Start(ctx context.Context, opts Options) (*Script, error) {
	s := &Script{
		opts: opts, output: &output{show: opts.Show, log: opts.Log}, closing: make(chan struct{}),
		seeds: map[string]*rand.Rand{}, counts: map[string]Counts{}, unread: map[string]bool{},
	}
	if err := s.importScript(ctx); err != nil {
		for _, p := range s.processes {
			p.Kill() // a process that is still importing would not notice that its input is closed
		}
		s.Close()
		return nil, fmt.Errorf("%s: %w", opts.Path, err)
	}
	for i, task := range s.Tasks {
		s.seeds[task.Name] = rand.New(rand.NewPCG(opts.Seed, uint64(i)))
		s.counts[task.Name] = Counts{}
	}
	for _, p := range s.processes {
		s.watching.Go(func() { s.watch(p) })
	}
	return s, nil
}

func (s *Script) importScript(ctx context.Context) error {
	var imports []chan reply
	firstCore := int(rand.Int32N(1 << 30)) // so that the load testers on one machine do not all take the same cores
	for index := range s.opts.Processes {
		imported := make(chan reply, 1)
		core := firstCore + index
		if s.opts.NoPin {
			core = -1
		}
		p, err := startProcess(s.opts, index, core, s.output, func(r reply) { imported <- r })
		if err != nil {
			return err
		}
		s.processes = append(s.processes, p)
		imports = append(imports, imported)
	}
	for i, p := range s.processes {
		r, err := p.await(ctx, imports[i], nil)
		switch {
		case err != nil:
			return err
		case r.Err() != nil:
			return fmt.Errorf("cannot be imported: %v", r.Err())
		case len(r.Tasks) == 0:
			return errors.New("has no task: put @load.task above a function, outside of any if __name__ == '__main__'")
		case i > 0 && !slices.Equal(r.Tasks, s.Tasks):
			return errors.New("declares other tasks in each process: make them the same at every import")
		case i == 0:
			s.Tasks, s.Checks = r.Tasks, r.Checks
		}
	}
	return nil
}

func (s *Script) watch(p *process) {
	select {
	case <-s.closing:
	case <-p.Ended():
		s.opts.Ended(p.exitError())
	}
}

// seedLimit keeps the seed of a task short, and exact in JSON.
const seedLimit = 1 << 48

// Run runs a task once, and counts its outcome.  The nth run of a task has the same seed in all runs
// with the same [Options].Seed.
func (s *Script) Run(ctx context.Context, task string) Result {
	s.mu.Lock()
	seed := s.seeds[task].Int64N(seedLimit)
	s.mu.Unlock()

	p := slices.MinFunc(s.processes, func(a, b *process) int { return a.Running() - b.Running() })
	limit := time.NewTimer(s.opts.TaskTimeout)
	defer limit.Stop()
	replies := make(chan reply, 1)
	began := time.Now()
	p.send(request{Task: task, Seed: seed}, func(r reply) {
		// This also sees the tasks that were cut off, whose wrong answers count like any other.
		now := time.Now()
		p.meter.add(now, now.Sub(began), r)
		if r.Outcome == Wrong {
			s.noteWrong(task, seed, r.Result)
		}
		replies <- r
	})
	r, err := p.await(ctx, replies, limit.C)
	switch {
	case errors.Is(err, pyproc.ErrTimeout):
		text := fmt.Sprintf("the task %s still ran after %v: raise --timeout if it needs that long", task, s.opts.TaskTimeout)
		r.Result = Result{Outcome: Unknown, Cause: "cut off", Class: "cut off", Text: text}
	case err != nil:
		r.Result = Result{Outcome: Unknown, Cause: "cut off", Class: "cut off", Text: err.Error()}
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	counts := s.counts[task]
	counts.add(r.Outcome)
	s.counts[task] = counts
	if r.UnreadStream {
		s.unread[task] = true
	}
	return r.Result
}

// noteWrong keeps the first wrong answer of each assert, and counts the others.
func (s *Script) noteWrong(task string, seed int64, r Result) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := slices.IndexFunc(s.wrong, func(w report.WrongAnswer) bool { return w.Task == task && w.File == r.File && w.Line == r.Line })
	if i >= 0 {
		s.wrong[i].Count++
		return
	}
	s.wrong = append(s.wrong, report.WrongAnswer{Task: task, File: r.File, Line: r.Line, Code: r.Code, Message: r.Text, Seed: seed, Count: 1})
}

// WrongAnswers returns the asserts that have failed so far.
func (s *Script) WrongAnswers() []report.WrongAnswer {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.wrong)
}

// TasksWithUnreadStreams returns the sorted names of the tasks that have returned a remote stream from which no
// item was requested.
func (s *Script) TasksWithUnreadStreams() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Sorted(maps.Keys(s.unread))
}

// Counts returns the outcomes so far, by task.
func (s *Script) Counts() map[string]Counts {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.counts)
}

// BeginCheck runs the check with this index up to its yield.
func (s *Script) BeginCheck(ctx context.Context, index int) error {
	return s.advance(ctx, request{Check: &index})
}

// FinishCheck runs the rest of a check that has begun, with the counts so far.
func (s *Script) FinishCheck(ctx context.Context, index int) error {
	return s.advance(ctx, request{Check: &index, Counts: s.Counts()})
}

// advance runs one step of a check.  It has no timeout, since a check may fill or read a large database.
func (s *Script) advance(ctx context.Context, q request) error {
	s.output.showAgain()
	p := s.processes[0]
	replies := make(chan reply, 1)
	p.send(q, func(r reply) { replies <- r })
	r, err := p.await(ctx, replies, nil)
	if err == nil {
		return r.Err()
	}
	if ctx.Err() != nil {
		p.Interrupt()
		_, _ = p.await(context.WithoutCancel(ctx), replies, nil) // its finally blocks run meanwhile
	}
	return err
}

// AbandonChecks runs the finally blocks of the checks that have begun and not finished.  It has no time
// limit either, since they may have to remove much.
func (s *Script) AbandonChecks() error {
	select {
	case <-s.processes[0].Ended():
		return nil // the run has reported that
	default:
		return s.advance(context.Background(), request{Abandon: true})
	}
}

// AwaitTasks waits until the tasks that were cut off have ended too, or ctx has.  It returns how many
// still run.
func (s *Script) AwaitTasks(ctx context.Context) int {
	const pause = 20 * time.Millisecond
	for {
		running := 0
		for _, p := range s.processes {
			running += p.Running()
		}
		if running == 0 || !deadline.Sleep(ctx, pause) {
			return running
		}
	}
}

// StartMeters makes the tasks from now on count for [Script.Usage].
func (s *Script) StartMeters() {
	for _, p := range s.processes {
		p.meter.start()
	}
}

// Usage returns how busy the processes have been.
func (s *Script) Usage() Usage {
	var all Usage
	for _, p := range s.processes {
		one := p.meter.usage()
		all.Saturated = all.Saturated || one.Saturated
		all.CPU += one.CPU
		all.PeakShare = max(all.PeakShare, one.PeakShare)
		all.saturatedAt = append(all.saturatedAt, one.saturatedAt...)
	}
	return all
}

// Close ends the processes.
func (s *Script) Close() {
	close(s.closing)
	s.watching.Wait()
	var closing sync.WaitGroup
	for _, p := range s.processes {
		closing.Go(p.Close)
	}
	closing.Wait()
}
