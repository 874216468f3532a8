package failover

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/simnet"
)

const (
	warmCalls    = 50
	countedCalls = 150
	sceneClient  = "10.0.1.1"
)

// scene plays one situation of testdata/situations.json, with real daemons in simulated time.
type scene struct {
	g         *simGroup
	situation situation
	work      time.Duration
	members   static
	daemons   []*core.Daemon
	processes []*simnet.Process
	hasFault  atomic.Bool
	calls     [warmCalls + countedCalls]sceneCall
}

type sceneCall struct {
	isBad              bool // its argument makes every member raise
	atFirst, elsewhere atomic.Bool
	err                error
	took               time.Duration
}

// sceneWorker is the object of one member.  Its methods take the number of the call.
type sceneWorker struct {
	scene   *scene
	isFirst bool
}

// begin records a run, and returns how long it takes.
func (w *sceneWorker) begin(number int) (time.Duration, error) {
	call, fault := &w.scene.calls[number], "none"
	if w.isFirst {
		call.atFirst.Store(true)
	} else {
		call.elsewhere.Store(true)
	}
	if w.isFirst && w.scene.hasFault.Load() {
		fault = w.scene.situation["fault"]
	}
	switch {
	case fault == "stuck_and_bad_arguments":
		return time.Minute, nil
	case call.isBad:
		return 0, python.KeyError.New("no such item")
	case fault == "raising":
		return 0, errBroken
	case fault == "unavailable":
		return 0, errUnavailable
	case fault == "slow" || fault == "overloaded":
		return w.scene.work + 500*time.Millisecond, nil
	}
	return w.scene.work, nil
}

func (w *sceneWorker) Work(number int) error {
	takes, err := w.begin(number)
	time.Sleep(takes)
	return err
}

// Items lets its reader spend the time.  The iterator of a serial object holds a mutex, and simulated
// time stands still while anybody waits for one.
func (w *sceneWorker) Items(number int) iter.Seq2[time.Duration, error] {
	return func(yield func(time.Duration, error) bool) { yield(w.begin(number)) }
}

func (w *sceneWorker) Endless() iter.Seq[int] {
	return func(yield func(int) bool) {
		for yield(0) {
		}
	}
}

func newScene(g *simGroup, s situation, work time.Duration) *scene {
	sc := &scene{g: g, situation: s, work: work}
	random := rand.New(rand.NewPCG(1, 2))
	for i := range sc.calls {
		sc.calls[i].isBad = strings.HasSuffix(s["fault"], "bad_arguments") && random.IntN(3) == 0
	}
	for i := range 3 {
		sc.addMember(fmt.Sprint("10.0.0.", i+1), i == 0)
	}
	return sc
}

func (sc *scene) addMember(host string, isFirst bool) {
	g, s := sc.g, sc.situation
	process := g.Start(host)
	d := g.serveIn(process, host, core.DaemonOptions{})
	opts := expose.Options{Serial: s["calls"] == "serial" || (isFirst && s["fault"] == "overloaded")}
	switch s["calls"] {
	case "long_idempotent":
		opts.Contracts = map[string]expose.Contract{"work": expose.Idempotent}
	case "read_only":
		opts.Contracts = map[string]expose.Contract{"work": expose.ReadOnly}
	}
	uri, err := d.Register("worker", &sceneWorker{sc, isFirst}, opts)
	g.must(err)
	sc.members = append(sc.members, Member{ID: host, URI: uri, Zone: host, Alive: true})
	sc.daemons = append(sc.daemons, d)
	sc.processes = append(sc.processes, process)
}

// caller returns a client.  Every routing but "equal" prefers the first member.
func (sc *scene) caller() Keyed {
	opts := Options{Proxy: core.ProxyOptions{Dial: sc.g.Start(sceneClient).Dial, Plain: sc.situation["proxy"] == "go_plain"}}
	switch sc.situation["routing"] {
	case "weights":
		sc.members[0].Weight = 8
	case "zone":
		opts.Zone = sc.members[0].Zone
	case "in_order":
		opts.Pick = PickInOrder
	case "pick_first":
		opts.Pick = PickFirst()
		opts.Pick(sc.members[:1])
	}
	switch sc.situation["option"] {
	case "retry_on":
		opts.RetryOn = []error{errBroken.Class}
	case "hedge_after":
		opts.HedgeAfter = sc.work + 50*time.Millisecond
	case "silence_timeout":
		opts.SilenceTimeout = 300 * time.Millisecond
	}
	p := New("workers", sc.members, opts)
	sc.g.t.Cleanup(func() { p.Close() })
	if sc.situation["routing"] == "key" {
		return p.ByKey("item") // This key belongs to the first member.
	}
	return Keyed{proxy: p}
}

func (sc *scene) beginFault() {
	sc.hasFault.Store(true)
	switch sc.situation["fault"] {
	case "stopped":
		go sc.daemons[0].Shutdown(sc.g.t.Context())
	case "killed":
		sc.processes[0].Kill()
	case "frozen":
		host := sc.members[0].ID
		sc.g.Cut(simnet.Path{From: sceneClient, To: host}, simnet.Path{From: host, To: sceneClient})
	}
}

func (sc *scene) call(caller Keyed, number int) error {
	ctx, cancel := context.WithTimeout(sc.g.t.Context(), 10*time.Second)
	defer cancel()
	switch sc.situation["calls"] {
	case "oneway":
		return caller.CallOneway(ctx, "work", number)
	case "stream":
		var items *core.Stream
		if err := caller.Call(ctx, "items", &items, number); err != nil {
			return err
		}
		defer items.Close(ctx)
		var takes time.Duration
		err := items.Next(ctx, &takes)
		time.Sleep(takes)
		return err
	}
	return caller.Call(ctx, "work", nil, number)
}

// play makes the calls, and returns the counts that the table bounds.
func (sc *scene) play() map[string]int {
	caller, ctx := sc.caller(), sc.g.t.Context()
	if sc.situation["calls"] == "beside_streams" {
		for range 2 {
			var idle *core.Stream
			sc.g.must(caller.Call(ctx, "endless", &idle))
			defer idle.Close(ctx)
		}
	}
	first := warmCalls
	if sc.situation["client"] == "warm" {
		first = 0
	}
	var calling sync.WaitGroup
	for number := first; number < len(sc.calls); number++ {
		// A stopped member stays in this list, so a call would be lost that crosses the close of its idle
		// connection.  The uneven pauses keep the two from falling on the same instant.
		time.Sleep(70 * time.Millisecond)
		if number == warmCalls {
			sc.beginFault()
		}
		time.Sleep(30 * time.Millisecond)
		call := &sc.calls[number]
		calling.Go(func() { call.took = elapsed(func() { call.err = sc.call(caller, number) }) })
	}
	calling.Wait()
	time.Sleep(2 * time.Minute) // One-way calls may still be queued.
	return sc.count(first)
}

func (sc *scene) count(first int) map[string]int {
	counts := map[string]int{"failed": 0, "at_first": 0, "elsewhere": 0, "late": 0}
	add := func(name string, applies bool) {
		if applies {
			counts[name]++
		}
	}
	for number := first; number < len(sc.calls); number++ {
		call := &sc.calls[number]
		hasRun := call.atFirst.Load() || call.elsewhere.Load()
		add("failed", !hasRun || (call.err != nil && !errors.Is(call.err, python.KeyError)))
		if number >= warmCalls {
			add("at_first", call.atFirst.Load())
			add("elsewhere", call.elsewhere.Load())
			add("late", call.err == nil && call.took > sc.work+100*time.Millisecond)
		}
	}
	return counts
}
