package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/loadtest/bench/internal/measure"
)

// roles are the children in Go.  protocol.go says what each does.
var roles = map[string]func(context.Context, config) error{
	serveRole:    serve,
	loadRole:     openLoop,
	capacityRole: closedLoop,
}

func runChild(ctx context.Context, role, encoded string) error {
	var c config
	if err := json.Unmarshal([]byte(encoded), &c); err != nil {
		return err
	}
	return roles[role](ctx, c)
}

// worker is the object that both systems serve.
type worker struct {
	config config
	fault  atomic.Value
	runs   atomic.Int64 // since the fault
}

var errNoDatabase = errors.New("the database is gone")

// Work sleeps, and returns the server's index.
func (w *worker) Work() (int, error) {
	w.runs.Add(1)
	switch w.fault.Load() {
	case raising:
		return 0, errNoDatabase
	case unavailable:
		if w.config.System.isPyro() {
			return 0, core.Unavailable(errNoDatabase)
		}
		return 0, errAborted
	case slow:
		time.Sleep(seconds(w.config.Slowdown))
	}
	time.Sleep(seconds(w.config.Work))
	return w.config.Index, nil
}

func serve(ctx context.Context, c config) error {
	ctx, stop := context.WithCancel(ctx)
	w := &worker{config: c}
	go func() {
		defer stop()
		for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
			if lines.Text() == countLine {
				fmt.Printf("%s%d\n", runsPrefix, w.runs.Load())
				continue
			}
			w.runs.Store(0)
			w.fault.Store(fault(lines.Text()))
		}
	}()
	if c.System.isPyro() {
		return servePyro(ctx, w)
	}
	return serveGRPC(ctx, w)
}

// caller makes one call, and returns the index of the server that answered.
type caller func(context.Context) (int, error)

// connect returns a caller that has made its first call, and sets the deadline of each further one.
// Its connections stay open until the process exits.
func connect(ctx context.Context, c config) (caller, error) {
	connectSystem := connectGRPC
	if c.System.isPyro() {
		connectSystem = connectPyro
	}
	work, err := connectSystem(c)
	if err != nil {
		return nil, err
	}
	if _, err := work(ctx); err != nil {
		return nil, err
	}
	return func(ctx context.Context) (int, error) {
		ctx, cancel := context.WithTimeout(ctx, seconds(c.Deadline))
		defer cancel()
		return work(ctx)
	}, nil
}

func openLoop(ctx context.Context, c config) error {
	calls, err := readCalls(c.CallsFile)
	if err != nil {
		return err
	}
	work, err := connect(ctx, c)
	if err != nil {
		return err
	}

	// The clock starts before the driver's does, so that no call which the fault hits seems to end before it.
	began := time.Now()
	fmt.Println(startedLine)
	var running sync.WaitGroup
	for i := range calls {
		time.Sleep(seconds(calls[i].Due) - time.Since(began))
		running.Go(func() {
			server, err := work(ctx)
			calls[i].Ended = time.Since(began).Seconds()
			if err == nil {
				calls[i].Server = &server
			}
		})
	}
	running.Wait()

	if err := writeCalls(c.CallsFile, calls); err != nil {
		return err
	}
	fmt.Println(finishedLine)
	return nil
}

func closedLoop(ctx context.Context, c config) error {
	// With a method of 5 ms these could make 100,000 calls per second, so the CPU is the limit.
	const callers = 512
	work, err := connect(ctx, c)
	if err != nil {
		return err
	}
	op := func(ctx context.Context) error {
		_, err := work(ctx)
		return err
	}
	rate, err := measure.Rate(ctx, 3*time.Second, slices.Repeat([]measure.Op{op}, callers))
	if err != nil {
		return err
	}
	fmt.Printf("%s%f\n", capacityPrefix, rate)
	return nil
}
