package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"text/tabwriter"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/examples/internal/stage"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

const group = "jokegen"

// The reports of the two Python clients begin with these.
const (
	stockReport   = "report "
	packageReport = "package "
)

// scenario holds what the clients and the replicas share.
type scenario struct {
	*stage.Stage
	replicas []*stage.Program
	victim   *stage.Program // the replica that was killed
	last     [2]int         // calls of the Go client and the Python client a second ago
	goMeter  meter

	mu       sync.Mutex            // guards the following
	acked    map[string]python.URI // registrations that were acknowledged
	leader   string
	changes  int
	regError string
}

func tell(ctx context.Context, on *stage.Stage) error {
	s := &scenario{Stage: on, acked: map[string]python.URI{}}
	if err := s.cast(ctx); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var clients sync.WaitGroup
	clients.Go(func() { s.callAll(ctx) })
	clients.Go(func() { s.registerAll(ctx) })
	clients.Go(func() { s.watchLeader(ctx) })
	err := s.Play(ctx, s.status,
		stage.Scene{At: 4 * time.Second, What: "kill -9 of a replica", Do: s.killReplica},
		stage.Scene{At: 9 * time.Second, What: "the replica starts again", Do: func(ctx context.Context) error { return s.victim.Start(ctx) }},
		stage.Scene{At: 12 * time.Second, What: "kill -9 of the leader", Do: s.KillLeader},
		stage.Scene{At: 18 * time.Second, What: "the node starts again", Do: s.StartNode},
		stage.Scene{At: 24 * time.Second, What: "the end"})
	cancel()
	clients.Wait()
	if err != nil {
		return err
	}
	if err := s.EndUsers(); err != nil {
		return err
	}
	return s.epilogue()
}

// cast starts everybody.
func (s *scenario) cast(ctx context.Context) error {
	if err := s.StartNodes(ctx, 3); err != nil {
		return err
	}
	s.Say("starting three replicas of %q: two in Go, one stock Pyro5 server", group)
	nodes := strings.Join(s.Nodes.Addresses(), ",")
	for _, r := range []struct {
		name    string
		command []string
	}{
		{"go1", []string{"demo", "replica", "go1", nodes}},
		{"go2", []string{"demo", "replica", "go2", nodes}},
		{"python1", []string{"examples/demo/server.py", "python1"}},
	} {
		p, err := s.Serve(ctx, r.name, r.command...)
		if err != nil {
			return err
		}
		s.replicas = append(s.replicas, p)
	}
	s.Say("starting three clients: in Go, with the Python package, and with stock Pyro5")
	if err := s.User("package client", "examples/demo/package_client.py", nodes); err != nil {
		return err
	}
	return s.User("python client", "examples/demo/client.py")
}

// status compares the clients with what they had done a second ago.
func (s *scenario) status() string {
	g := s.goMeter.read()
	p, _ := s.readPython(stockReport)
	s.mu.Lock()
	defer s.mu.Unlock()
	line := fmt.Sprintf("go %5d calls/s, %d failed   python %5d calls/s, %d failed   %4d names   leader %s",
		g.calls-s.last[0], g.failed, p.calls-s.last[1], p.failed, len(s.acked), s.leader)
	s.last = [2]int{g.calls, p.calls}
	return line
}

// killReplica kills the replica that the stock client is connected to: that client has no other at
// hand.
func (s *scenario) killReplica(ctx context.Context) error {
	_, name := s.readPython(stockReport)
	i := slices.IndexFunc(s.replicas, func(p *stage.Program) bool { return p.Name == name })
	if i < 0 {
		return fmt.Errorf("the Python client is served by %q, which is none of the replicas", name)
	}
	s.Say("      %s, which serves the Python client", name)
	s.victim = s.replicas[i]
	return s.victim.Kill(ctx)
}

// callAll is the Go client.
func (s *scenario) callAll(ctx context.Context) {
	p := failover.New(group, s.Names, failover.Options{
		Contracts: map[string]expose.Contract{"joke": expose.ReadOnly}, // the Python replica cannot say so
	})
	defer p.Close()
	for ctx.Err() == nil {
		var joke string
		err := p.Call(ctx, "joke", &joke, "Irmen")
		if err == nil && !strings.Contains(joke, "Irmen") {
			err = fmt.Errorf("wrong answer %q", joke)
		}
		if ctx.Err() == nil {
			s.goMeter.done(err)
		}
	}
}

// readPython returns what a Python client has reported last, and the replica that answered it.
func (s *scenario) readPython(prefix string) (r reading, member string) {
	reports := s.Said(prefix)
	if len(reports) == 0 {
		return r, ""
	}
	var report struct {
		Calls, Failed int
		Gap           float64
		Errors        map[string]int
		Member        string
	}
	if err := json.Unmarshal([]byte(reports[len(reports)-1].Text), &report); err != nil {
		return reading{problem: err.Error()}, ""
	}
	var kinds []string
	for _, kind := range slices.Sorted(maps.Keys(report.Errors)) {
		kinds = append(kinds, fmt.Sprintf("%d %s", report.Errors[kind], kind))
	}
	longest := time.Duration(report.Gap * float64(time.Second))
	return reading{report.Calls, report.Failed, longest, strings.Join(kinds, ", ")}, report.Member
}

// registerAll registers one name after the other and remembers those that were acknowledged.
func (s *scenario) registerAll(ctx context.Context) {
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for i := 0; ; i++ {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		name := fmt.Sprintf("demo.%05d", i)
		uri := python.URI{Protocol: "PYRO", Object: "obj" + strconv.Itoa(i), Host: "localhost", Port: 1}
		err := s.Names.Register(ctx, name, uri, naming.RegisterOptions{Safe: true})
		s.mu.Lock()
		if err == nil {
			s.acked[name] = uri
		} else if ctx.Err() == nil && s.regError == "" {
			s.regError = err.Error()
		}
		s.mu.Unlock()
	}
}

// watchLeader counts the changes of leadership.
func (s *scenario) watchLeader(ctx context.Context) {
	tick := time.NewTicker(200 * time.Millisecond)
	defer tick.Stop()
	for {
		if leader, err := s.Leader(ctx); err == nil {
			s.mu.Lock()
			if s.leader != "" && s.leader != leader {
				s.changes++
			}
			s.leader = leader
			s.mu.Unlock()
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// epilogue asks every node for every acknowledged registration, prints the table and judges.
func (s *scenario) epilogue() error {
	missing := 0
	for _, address := range s.Nodes.Addresses() {
		m, err := s.missingAt(address)
		if err != nil {
			return fmt.Errorf("ask %s for the registered names: %w", address, err)
		}
		missing += m
	}
	g := s.goMeter.read()
	p, _ := s.readPython(stockReport)
	pkg, _ := s.readPython(packageReport)
	w := tabwriter.NewWriter(os.Stdout, 0, 0, 3, ' ', 0)
	fmt.Fprintln(w, "\nclient\tcalls\tfailed\tlongest gap\tfailures")
	for _, row := range []struct {
		name string
		reading
	}{{"Go", g}, {"Python package", pkg}, {"stock Python", p}} {
		fmt.Fprintf(w, "%s\t%d\t%d\t%d ms\t%s\n", row.name, row.calls, row.failed, row.longest.Milliseconds(), row.problem)
	}
	w.Flush()
	s.Say("\nregistrations acknowledged: %d, missing on any node: %d\nleader changes: %d", len(s.acked), missing, s.changes)
	switch {
	case g.calls == 0 || p.calls == 0 || pkg.calls == 0 || len(s.acked) == 0:
		return errors.New("a client did nothing at all")
	case g.failed > 0:
		return fmt.Errorf("%d calls of the Go client failed, the first: %s", g.failed, g.problem)
	case pkg.failed > 0:
		return fmt.Errorf("calls of the Python package failed: %s", pkg.problem)
	case missing > 0:
		return fmt.Errorf("%d acknowledged registrations are missing", missing)
	case s.regError != "":
		return fmt.Errorf("a registration failed: %s", s.regError)
	}
	return nil
}

// missingAt counts the acknowledged registrations that one node does not have.
func (s *scenario) missingAt(address string) (int, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	ns, err := naming.NewClient([]string{address}, naming.ClientOptions{})
	if err != nil {
		return 0, err
	}
	defer ns.Close()
	entries, err := ns.List(ctx, naming.Query{Prefix: "demo."})
	if err != nil {
		return 0, err
	}
	there := map[string]python.URI{}
	for name, e := range entries {
		there[name] = e.URI
	}
	missing := 0
	for name, uri := range s.acked {
		if there[name] != uri {
			missing++
		}
	}
	return missing, nil
}
