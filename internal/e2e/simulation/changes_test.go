package simulation

import (
	"context"
	"errors"
	"fmt"
	"math/bits"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/simnet"
	"github.com/pyro-cluster/pyro-cluster/naming"
	"github.com/pyro-cluster/pyro-cluster/server"
)

const (
	stepTimeout = 30 * time.Second // bounds a step that has its quorum
	watchTime   = 8 * time.Second  // how long a check looks for what must not happen
)

// absences are the ways in which a member misses a change.  A goroutine cannot be paused, so a frozen
// node is one whose packets are held back.
var absences = []fault{
	{"absent", true, func(t target) func() { return t.m.kill() }},
	{"frozen", true, func(t target) func() { return t.isolate(t.m) }},
}

var changedSizes = []int{3, 5}

func TestChanges(t *testing.T) {
	if *duration != 0 || *firstSeed != 0 {
		forSeeds(func(seed uint64) bool { return simulateChange(t, seed) })
		return
	}
	// These seeds have three nodes.  They begin at the second cycle, since the flag's seed 0 picks any.
	combinations := len(procedures) * len(absences)
	for i := range combinations {
		simulateChange(t, uint64(combinations*len(changedSizes)+i))
	}
}

// change is one run of a procedure.
type change struct {
	*testbed
	dice
	voters    []*machine // in the order in which they have joined
	away      *machine   // the member that is absent or frozen; nil when it is back
	bringBack func()     // ends that, and may be called again
	subject   *machine   // another member, to which the procedure is applied
	written   []string   // names whose registration was acknowledged
}

// simulateChange reports whether a change has passed.  Consecutive seeds give all combinations of
// procedure, absence and size.
func simulateChange(t *testing.T, seed uint64) bool {
	rest := seed
	procedure, absence, size := digit(&rest, procedures), digit(&rest, absences), digit(&rest, changedSizes)
	return inBubble(t, fmt.Sprint("change=", seed), func(t *testing.T, dir string) {
		t.Logf("%s, while one of %d nodes is %s", procedure.name, size, absence.name)
		d := newDice(seed)
		c := &change{testbed: newTestbed(t, d.split(), dir, size), dice: d}
		for _, m := range c.machines {
			m.configure = waitForQuorum
		}
		c.start()
		c.voters = slices.Clone(c.machines)
		c.write(c.voters[0])
		c.sendAway(absence)
		procedure.run(c)
		c.checkDials()
		c.checkQuorums()
		c.checkWrites()
	})
}

// digit picks an item by the lowest digit of number in the base len(from), and drops that digit.
func digit[T any](number *uint64, from []T) T {
	base := uint64(len(from))
	item := from[*number%base]
	*number /= base
	return item
}

func waitForQuorum(config *server.Config) { config.QuorumWait = 10 * time.Minute }

// isolate cuts a machine off from the clients and from all nodes, including those that start later.
func (w *testbed) isolate(m *machine) (heal func()) {
	paths := []simnet.Path{{From: clientHost, To: m.ip}}
	for number := 1; number <= spareNumber; number++ {
		paths = append(paths, simnet.Path{From: ipOf(number), To: m.ip})
	}
	return w.net.Cut(bothWays(paths)...)
}

// sendAway picks the member that misses the change, and the subject.
func (c *change) sendAway(absence fault) {
	c.away = pick(c.dice, c.voters...)
	c.subject = pick(c.dice, without(c.voters, c.away)...)
	c.log.Info("FAULT", "fault", absence.name, "target", c.away.name, "subject", c.subject.name, "number", injected.Add(1))
	heal := absence.inject(target{c.testbed, c.away, c.dice})
	c.bringBack = sync.OnceFunc(func() {
		c.log.Info("HEALED")
		c.away = nil
		heal()
	})
	time.Sleep(c.between(10*time.Millisecond, 5*time.Second))
	c.write(c.subject)
	c.awaitPresent()
}

func without(all []*machine, but ...*machine) []*machine {
	return slices.DeleteFunc(slices.Clone(all), func(m *machine) bool { return slices.Contains(but, m) })
}

// present returns the voters that are not away.
func (c *change) present() []*machine { return without(c.voters, c.away) }

// bystander returns a voter that is neither away nor the subject.
func (c *change) bystander() *machine { return without(c.present(), c.subject)[0] }

// within repeats step until it succeeds, and returns its last error when the time is over.
func (c *change) within(limit time.Duration, step func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(c.t.Context(), limit)
	defer cancel()
	return retry(ctx, step)
}

func (c *change) await(what string, step func(context.Context) error) {
	c.t.Helper()
	c.log.Info("STEP", "what", what)
	c.must(what, c.within(stepTimeout, step))
}

// never checks that a step waits or is refused.
func (c *change) never(what string, step func(context.Context) error) {
	c.t.Helper()
	if c.within(watchTime, step) == nil {
		c.must(what, errors.New("it has neither waited nor been refused"))
	}
}

func (c *change) awaitPresent() {
	c.t.Helper()
	for _, m := range c.present() {
		c.await(m.name+" is ready", m.ready)
	}
}

// through returns a step that calls f with a client of one node.
func (c *change) through(m *machine, f func(context.Context, *naming.Client) error) func(context.Context) error {
	return func(ctx context.Context) error {
		config := c.config
		config.Nodes = []string{m.address(pyroPort)}
		client := config.Naming(c.t)
		defer client.Close()
		return f(ctx, client)
	}
}

// write registers a new name.
func (c *change) write(m *machine) {
	c.t.Helper()
	name := fmt.Sprint("written.", len(c.written))
	uri := python.URI{Protocol: "PYRO", Object: name, Host: clientHost, Port: pyroPort}
	c.await("a write through "+m.name, c.through(m, func(ctx context.Context, client *naming.Client) error {
		return client.Register(ctx, name, uri, naming.RegisterOptions{})
	}))
	c.written = append(c.written, name)
}

// checkDials checks that the present voters have stopped dialing, except for the one that is away.  A
// search for a removed node may go to its address, to its successor there, or to no address at all.
func (c *change) checkDials() {
	c.awaitPresent()
	time.Sleep(watchTime)
	dials := func(m *machine) int {
		return c.net.Traffic(func(p simnet.Path) bool { return p.From == m.ip && (c.away == nil || p.To != c.away.ip) }).Dials
	}
	before := map[*machine]int{}
	for _, m := range c.present() {
		before[m] = dials(m)
	}
	time.Sleep(watchTime)
	// A node now and then looks for other clusters at the addresses of Join, and opens some connections
	// to members only when it first needs them.  Raft makes up to three late attempts to tell a node of its removal.
	allowed := len(c.machines) + 3
	for m := range before {
		if got := dials(m) - before[m]; got > allowed {
			c.must("nobody dials a removed node", fmt.Errorf("%s has dialed %d times in %v", m.name, got, watchTime))
		}
	}
}

// checkQuorums lets each smallest quorum elect a leader while all other voters are cut off.  The first
// has the member that was away and the newest voters, of which that member knows least.
func (c *change) checkQuorums() {
	order := c.present()
	if c.away != nil {
		order = append(order, c.away)
	}
	slices.Reverse(order)
	heals := map[*machine]func(){}
	for _, m := range order {
		heals[m] = c.isolate(m)
	}
	c.bringBack()
	for _, quorum := range subsets(order, len(order)/2+1) {
		c.await("the leader steps down", func(context.Context) error {
			if slices.ContainsFunc(order, (*machine).leads) {
				return errors.New("it leads alone")
			}
			return nil
		})
		var names []string
		for _, m := range quorum {
			heals[m]()
			names = append(names, m.name)
		}
		c.await(fmt.Sprint("the quorum ", names, " elects a leader"), quorum[0].ready)
		c.write(quorum[0])
		for _, m := range quorum {
			heals[m] = c.isolate(m)
		}
	}
	for _, heal := range heals {
		heal()
	}
}

// subsets returns all subsets of a size, beginning with from[:size].
func subsets(from []*machine, size int) (all [][]*machine) {
	for mask := range uint(1) << len(from) {
		if bits.OnesCount(mask) != size {
			continue
		}
		var subset []*machine
		for i, m := range from {
			if mask&(1<<i) != 0 {
				subset = append(subset, m)
			}
		}
		all = append(all, subset)
	}
	return all
}

// checkWrites checks that no election has lost an acknowledged write.
func (c *change) checkWrites() {
	c.awaitPresent()
	for _, m := range c.voters {
		c.await(m.name+" has all writes", c.through(m, func(ctx context.Context, client *naming.Client) error {
			for _, name := range c.written {
				if _, err := client.Lookup(ctx, name); err != nil {
					return err
				}
			}
			return nil
		}))
	}
}
