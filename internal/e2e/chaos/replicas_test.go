package chaos

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
	"github.com/pyro-cluster/pyro-cluster/internal/spawn"
	"github.com/pyro-cluster/pyro-cluster/loadtest/link"
)

// sharedCall is a call of the replicated object.
type sharedCall struct {
	method string
	number int    // add
	text   string // swap
	move   [3]int // from, to, amount
}

// sharedAnswer is what the caller was told.
type sharedAnswer struct {
	unknown  bool // whether it ran
	refused  bool // move: there was too little money
	number   int
	text     string
	balances [accounts]int
}

// part returns which part of the object a method is about.  Each can be judged by itself.
func part(method string) string {
	switch method {
	case "add", "count":
		return "counter"
	case "swap", "read":
		return "register"
	}
	return "bank"
}

// sharedState is the part that a history is about.
type sharedState struct {
	number   int
	text     string
	balances [accounts]int
}

// sharedModel is the replicated object as callers are promised it: one object that runs one call
// after the other, each at a moment between its call and its return.
var sharedModel = porcupine.Model{
	Partition: func(all []porcupine.Operation) (parts [][]porcupine.Operation) {
		byPart := map[string][]porcupine.Operation{}
		for _, op := range all {
			p := part(op.Input.(sharedCall).method)
			byPart[p] = append(byPart[p], op)
		}
		for _, p := range byPart {
			parts = append(parts, p)
		}
		return parts
	},
	Init: func() any {
		var s sharedState
		copy(s.balances[:], newShared().Accounts)
		return s
	},
	Step: func(state, input, output any) (bool, any) {
		s, in, out := state.(sharedState), input.(sharedCall), output.(sharedAnswer)
		ok := false
		switch in.method {
		case "add":
			s.number += in.number
			ok = out.number == s.number
		case "count":
			ok = out.number == s.number
		case "swap":
			ok = out.text == s.text
			s.text = in.text
		case "read":
			ok = out.text == s.text
		case "move":
			from, to, amount := in.move[0], in.move[1], in.move[2]
			enough := s.balances[from] >= amount
			if enough {
				s.balances[from] -= amount
				s.balances[to] += amount
			}
			ok = out.refused == !enough
		case "balances":
			ok = out.balances == s.balances
		}
		return ok || out.unknown, s
	},
	DescribeOperation: func(input, output any) string { return fmt.Sprintf("%+v -> %+v", input, output) },
}

// sharedHistory is what all callers did and saw.
type sharedHistory struct {
	start time.Time
	gaps  *gaps

	mu     sync.Mutex // guards what follows
	ops    []porcupine.Operation
	issued map[string]bool // ids of calls that change the object, and whether they were acknowledged
}

// run calls the object until ctx ends, as one program.
func (h *sharedHistory) run(ctx context.Context, t *testing.T, client int, members failover.Resolver, random *rand.Rand) {
	p := failover.New(sharedName, members, failover.Options{CallTimeout: time.Minute})
	defer p.Close()
	pace := time.NewTicker(20 * time.Millisecond) // what the checker can judge in a second
	defer pace.Stop()
	for n := 0; ; n++ {
		select {
		case <-ctx.Done():
			return
		case <-pace.C:
		}
		id := fmt.Sprintf("%d.%d", client, n)
		in := sharedCall{method: []string{"add", "count", "swap", "read", "move", "balances"}[random.IntN(6)]}
		args := []any{id}
		switch in.method {
		case "add":
			in.number = 1 + random.IntN(9)
			args = append(args, in.number)
		case "swap":
			in.text = id
			args = append(args, in.text)
		case "move":
			in.move = [3]int{random.IntN(accounts), random.IntN(accounts), random.IntN(60)}
			args = append(args, in.move[0], in.move[1], in.move[2])
		default:
			args = nil
		}
		call := time.Since(h.start)
		out, err := askShared(context.WithoutCancel(ctx), p, in, args)
		ret := int64(time.Since(h.start))
		if err != nil {
			t.Errorf("%+v after %v: %v", in, time.Since(h.start)-call, err)
			out.unknown, ret = true, math.MaxInt64
		} else {
			h.gaps.good()
		}
		h.mu.Lock()
		if args != nil {
			h.issued[id] = err == nil
		}
		h.ops = append(h.ops, porcupine.Operation{ClientId: client, Input: in, Call: int64(call), Output: out, Return: ret})
		h.mu.Unlock()
	}
}

// askShared makes one call.
func askShared(ctx context.Context, p core.Caller, in sharedCall, args []any) (out sharedAnswer, err error) {
	switch in.method {
	case "add", "count":
		err = p.Call(ctx, in.method, &out.number, args...)
	case "swap", "read":
		err = p.Call(ctx, in.method, &out.text, args...)
	case "balances":
		var all []int
		err = p.Call(ctx, in.method, &all)
		copy(out.balances[:], all)
	case "move":
		if err = p.Call(ctx, in.method, nil, args...); errors.Is(err, python.ValueError) {
			return sharedAnswer{refused: true}, nil
		}
	}
	return out, err
}

// replicaWorld is a cluster and the replicas of an object.
type replicaWorld struct {
	*spawn.Cluster
	t        *testing.T
	opts     sharedOptions
	random   *rand.Rand
	replicas []*spawn.Process
	uris     []python.URI
	started  int
	links    []*link.Proxy // in front of each node, for the replicas
}

func (w *replicaWorld) launch(i int) {
	w.started++
	var nodes []string
	for _, l := range w.links {
		nodes = append(nodes, l.Addr())
	}
	w.replicas[i] = startReplica(w.t, nodes, fmt.Sprintf("replica%d.%d", i+1, w.started), w.opts)
}

// end ends some replicas with a signal, and starts others in their place after a moment.
func (w *replicaWorld) end(s syscall.Signal, which ...int) {
	for _, i := range which {
		if err := w.replicas[i].End(s); err != nil {
			w.t.Error(err)
		}
	}
	time.Sleep(time.Duration(w.random.IntN(500)) * time.Millisecond)
	for _, i := range which {
		w.launch(i)
	}
	for _, i := range which {
		w.uris[i] = awaitServing(w.t, w.replicas[i])
	}
}

// pause stops a process for up to three seconds.
func (w *replicaWorld) pause(p interface{ Signal(syscall.Signal) error }) {
	if err := p.Signal(syscall.SIGSTOP); err != nil {
		w.t.Error(err)
	}
	time.Sleep(time.Duration(100+w.random.IntN(2900)) * time.Millisecond)
	if err := p.Signal(syscall.SIGCONT); err != nil {
		w.t.Error(err)
	}
}

// node is a process of the cluster.
type node struct {
	*spawn.Cluster
	i int
}

func (n node) Signal(s syscall.Signal) error { return n.Cluster.Signal(n.i, s) }

var replicaFaults = []struct {
	name   string
	strike func(w *replicaWorld)
}{
	{"a replica is killed", func(w *replicaWorld) { w.end(syscall.SIGKILL, w.random.IntN(3)) }},
	{"a replica is stopped", func(w *replicaWorld) { w.end(syscall.SIGTERM, w.random.IntN(3)) }},
	{"a replica hangs", func(w *replicaWorld) { w.pause(w.replicas[w.random.IntN(3)]) }},
	{"two replicas are killed", func(w *replicaWorld) { w.end(syscall.SIGKILL, w.random.Perm(3)[:2]...) }},
	{"all replicas are killed", func(w *replicaWorld) { w.end(syscall.SIGKILL, 0, 1, 2) }},
	{"a node hangs", func(w *replicaWorld) { w.pause(node{w.Cluster, w.random.IntN(3)}) }},
	{"connections of replicas to a node are forgotten", func(w *replicaWorld) { forget(w.links[w.random.IntN(3)]) }},
	{"all connections of replicas to nodes are forgotten", func(w *replicaWorld) {
		for _, l := range w.links {
			forget(l)
		}
	}},
	{"a node is killed", func(w *replicaWorld) {
		i := w.random.IntN(3)
		if err := errors.Join(w.Kill(i), w.Launch(i)); err != nil {
			w.t.Error(err)
		}
		if err := w.AwaitReady(w.t.Context(), i); err != nil {
			w.t.Error(err)
		}
	}},
}

// TestReplicas has programs call a replicated object while replicas and nodes are killed and
// stopped.  No call fails, the history is linearizable, and each call ran once on every replica.
func TestReplicas(t *testing.T) {
	t.Parallel()
	seed := newSeed()
	program := e2e.Program(t)
	for end := time.Now().Add(*randomDuration); ; seed++ {
		for name, opts := range map[string]sharedOptions{"all work": {SnapshotCalls: 200}, "one works": {Primary: true}} {
			if !t.Run(fmt.Sprintf("%s, seed=%d", name, seed), func(t *testing.T) { strikeReplicas(t, program, seed, opts) }) {
				return
			}
		}
		if !time.Now().Before(end) {
			return
		}
	}
}

func strikeReplicas(t *testing.T, program string, seed uint64, opts sharedOptions) {
	w := &replicaWorld{Cluster: start(t, chooseStores(t, &spawn.Cluster{Program: program, Dir: t.TempDir(), Profile: *randomProfile}, seed)), t: t, opts: opts,
		random: rand.New(rand.NewPCG(seed, 0)), replicas: make([]*spawn.Process, 3), uris: make([]python.URI, 3)}
	for _, address := range w.Addresses() {
		l, err := link.Listen(link.Options{Listen: "127.0.0.1:0", Backend: address})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { l.Close() })
		w.links = append(w.links, l)
	}
	for i := range w.replicas {
		w.launch(i)
	}
	for i, r := range w.replicas {
		w.uris[i] = awaitServing(t, r)
	}
	ns := connect(t, w.Addresses())
	defer ns.Close()
	h := &sharedHistory{start: time.Now(), gaps: newGaps(), issued: make(map[string]bool)}
	ctx, cancel := context.WithCancel(t.Context())
	var clients sync.WaitGroup
	for i := range 6 {
		random := rand.New(rand.NewPCG(seed, uint64(i)+1))
		clients.Go(func() { h.run(ctx, t, i, ns, random) })
	}
	h.gaps.await(100)
	h.gaps.next()
	for _, i := range w.random.Perm(len(replicaFaults)) {
		replicaFaults[i].strike(w)
		h.gaps.await(50)
		t.Logf("%s: longest time without an answer: %v", replicaFaults[i].name, h.gaps.next().Round(time.Millisecond))
	}
	cancel()
	clients.Wait()
	if opts.Primary { // the others would refuse to tell
		g, err := ns.Group(t.Context(), sharedName)
		if err != nil {
			t.Fatal(err)
		}
		w.uris = slices.DeleteFunc(w.uris, func(uri python.URI) bool {
			return slices.ContainsFunc(g.Members, func(m failover.Member) bool { return m.URI == uri && m.Standby })
		})
	}
	h.judge(t, w.uris)
}

// judge checks the history, and what each of the replicas has in the end.
func (h *sharedHistory) judge(t *testing.T, replicas []python.URI) {
	t.Helper()
	t.Logf("history: %d calls", len(h.ops))
	mustBeLinearizable(t, sharedModel, h.ops)
	states := make([]string, len(replicas))
	for i, uri := range replicas {
		p := core.NewProxy(uri, core.ProxyOptions{})
		if err := p.Call(t.Context(), "state", &states[i]); err != nil {
			t.Errorf("state of replica %d: %v", i+1, err)
		}
		p.Close()
		if states[i] != states[0] {
			t.Errorf("replica %d has\n%s\nand replica 1\n%s", i+1, states[i], states[0])
		}
	}
	var last shared
	if err := json.NewDecoder(strings.NewReader(states[0])).Decode(&last); err != nil {
		t.Fatal(err)
	}
	for id, acknowledged := range h.issued {
		if n := last.Ran[id]; n > 1 || acknowledged && n != 1 {
			t.Errorf("call %s (acknowledged: %t) ran %d times", id, acknowledged, n)
		}
	}
	total := 0
	for _, balance := range last.Accounts {
		total += balance
	}
	if total != 100*accounts {
		t.Errorf("the accounts have %d together, want %d", total, 100*accounts)
	}
}

// TestSharedModel holds the judge to histories that it must tell apart.
func TestSharedModel(t *testing.T) {
	t.Parallel()
	op := func(call, ret int64, in sharedCall, out sharedAnswer) porcupine.Operation {
		return porcupine.Operation{Input: in, Output: out, Call: call, Return: ret}
	}
	add, count := sharedCall{method: "add", number: 2}, sharedCall{method: "count"}
	for _, tt := range []struct {
		name string
		ops  []porcupine.Operation
		want bool
	}{
		{"good", []porcupine.Operation{op(0, 1, add, sharedAnswer{number: 2}), op(2, 3, count, sharedAnswer{number: 2})}, true},
		{"an old answer", []porcupine.Operation{op(0, 1, add, sharedAnswer{number: 2}), op(2, 3, count, sharedAnswer{})}, false},
		{"a call that ran twice", []porcupine.Operation{op(0, 1, add, sharedAnswer{number: 4})}, false},
		{"money from nowhere", []porcupine.Operation{op(0, 1, sharedCall{method: "move", move: [3]int{0, 1, 101}}, sharedAnswer{})}, false},
		{"unknown, and seen", []porcupine.Operation{op(0, math.MaxInt64, add, sharedAnswer{unknown: true}), op(2, 3, count, sharedAnswer{number: 2})}, true},
	} {
		if got := porcupine.CheckOperations(sharedModel, tt.ops); got != tt.want {
			t.Errorf("%s: linearizable %t, want %t", tt.name, got, tt.want)
		}
	}
}
