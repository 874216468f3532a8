//go:build linux

package main

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/certs"
	"github.com/pyro-cluster/pyro-cluster/loadtest/bench/internal/measure"
)

// retryPause is how long a program waits after its library has given up.
const retryPause = 200 * time.Millisecond

// program is one server, client or caller within the process of a crowd.  It has connections of its own.
type program struct {
	*tally
	id           string // random, and about as long as a host:port
	nodes        []string
	certs        *certs.Files
	countsChecks bool
	ready        func() // may be called more than once
	known        int    // live members that a client knows
}

// knows records how many live members a client has in its list.
func (p *program) knows(members int) {
	if members != p.known {
		p.moveClient(p.known, members)
		p.known = members
	}
	p.ready()
}

// supervise restarts the program after a failure, as a service manager would.
func (p *program) supervise(ctx context.Context, run func(context.Context, *program) error) {
	for {
		err := run(ctx, p)
		if !measure.Sleep(ctx, retryPause) {
			return
		}
		p.noteError(err)
	}
}

// runCrowd is the process of a [crowd].  It reads its configuration, and then answers each order with a report.
func runCrowd(ctx context.Context) error {
	input := json.NewDecoder(os.Stdin)
	var config crowdConfig
	if err := input.Decode(&config); err != nil {
		return err
	}
	files, err := certs.Open(config.Keys.Files("program"))
	if err != nil {
		return err
	}
	counts := &tally{report: newReport()}
	var stops []context.CancelFunc // oldest first
	for input.More() {
		var o order
		if err := input.Decode(&o); err != nil {
			return err
		}
		for range o.Start {
			p := &program{tally: counts, id: rand.Text()[:15], nodes: config.Nodes, certs: files, countsChecks: len(stops) == 0}
			p.ready = sync.OnceFunc(func() { counts.add(starting, -1) })
			counts.add(starting, 1)
			running, stop := context.WithCancel(ctx)
			stops = append(stops, stop)
			go p.supervise(running, systems[config.System].programs[config.Role])
		}
		if o.StopOldest {
			stops[0]()
			stops = stops[1:]
		}
		line, err := counts.encode()
		if err != nil {
			return err
		}
		fmt.Printf("%s%s\n", reportPrefix, line)
	}
	return nil
}
