package simulation

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/e2e/simulation/simdisk"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/simnet"
	"github.com/pyro-cluster/pyro-cluster/naming"
	"github.com/pyro-cluster/pyro-cluster/server"
)

// procedures are the rows of "Change a running cluster" in the manual.  The last two apply a row to
// the member that is away.  All nodes run one version; package chaos upgrades real releases.
var procedures = []struct {
	name string
	run  func(*change)
}{
	{"add a node", (*change).addNode},
	{"stop a node", func(c *change) { c.restart(c.subject, waitForQuorum) }},
	{"upgrade", func(c *change) { c.upgrade("next", false) }},
	{"roll back", func(c *change) {
		c.upgrade("next", true)
		c.upgrade("simulated", false)
	}},
	{"move leadership", (*change).moveLeadership},
	{"remove a node", (*change).removeSubject},
	{"replace a disk", (*change).replaceDisk},
	{"replace a machine at another address", func(c *change) {
		c.addNode()
		c.removeSubject()
	}},
	{"change a node's address", (*change).changeAddress},
	{"remove the node that is away", (*change).removeAway},
	{"stop a node while the disk of the one that is away is replaced", (*change).stopDuringReplacement},
}

const (
	// spareNumber is the number of a new machine or address.  It is above those of the first nodes.
	spareNumber = 6
	// joinTimeout allows one request's timeout for a silent address, and the time until the promotion.
	joinTimeout = 3*time.Second + 3*time.Second
)

// canSpareOne reports whether all present voters but one are a quorum of so many voters.
func (c *change) canSpareOne(voters int) bool { return len(c.present())-1 > voters/2 }

func (c *change) addNode() {
	m := newMachine(c.testbed, spareNumber, c.split())
	m.configure = func(config *server.Config) { config.Expect = 0 }
	c.control.Lock()
	c.machines = append(c.machines, m)
	c.control.Unlock()
	m.kill()()
	c.must("a new node joins in time", c.within(joinTimeout, m.ready))
	c.voters = append(c.voters, m)
}

// restart stops a node gracefully, and starts it with another configuration.
func (c *change) restart(m *machine, configure func(*server.Config)) {
	start := m.terminate()
	if !c.canSpareOne(len(c.voters)) {
		c.never("the quorum's last node stops", m.exited)
		c.bringBack()
	}
	c.await(m.name+" stops", m.exited)
	c.write(without(c.present(), m)[0])
	m.end((*simnet.Process).Kill, func() { m.configure = configure })()
	start()
	c.awaitPresent()
}

func (c *change) upgrade(version string, holdFormat bool) {
	for _, m := range c.present() {
		c.restart(m, func(config *server.Config) {
			waitForQuorum(config)
			config.Version, config.HoldFormat = version, holdFormat
		})
	}
}

func (c *change) moveLeadership() {
	transferTo := func(m *machine) func(context.Context) error {
		return c.through(c.bystander(), func(ctx context.Context, client *naming.Client) error {
			return client.TransferLeadership(ctx, m.id)
		})
	}
	c.never("a transfer to the node that is away", transferTo(c.away))
	c.await("a transfer", transferTo(c.subject))
}

// removal returns the step that removes a node.  Its machine restarts it again and again.
func (c *change) removal(m *machine) func(context.Context) error {
	m.removed.Store(true)
	return c.through(c.bystander(), func(ctx context.Context, client *naming.Client) error {
		return client.RemoveNode(ctx, m.id)
	})
}

func (c *change) removeSubject() {
	remove := c.removal(c.subject)
	if !c.canSpareOne(len(c.voters) - 1) {
		c.never("the quorum's last node is removed", remove)
		c.write(c.subject)
		c.bringBack()
	}
	c.await("the removal", remove)
	c.voters = without(c.voters, c.subject)
	c.await("the removed node stops", c.subject.exited)
	c.subject.kill()
}

// removeAway removes a node without its knowledge.  When it is back, it must not depose the leader.
func (c *change) removeAway() {
	removed := c.away
	c.await("the removal", c.removal(removed))
	c.voters = without(c.voters, removed)
	c.awaitPresent()
	leader := c.voters[slices.IndexFunc(c.voters, (*machine).leads)]
	c.bringBack()
	for end := time.Now().Add(watchTime); time.Now().Before(end); time.Sleep(time.Millisecond) {
		if !leader.leads() {
			c.must("a removed node returns", errors.New("it has deposed the leader"))
		}
	}
	c.await("the removed node stops", removed.exited)
	removed.kill()
}

func (c *change) replaceDisk() {
	m := c.subject
	m.end((*simnet.Process).Kill, m.disk.Erase)()
	if !c.canSpareOne(len(c.voters)) {
		c.never("a node joins without a quorum", m.ready)
		c.bringBack()
	}
	c.await("the node with the new disk joins", m.ready)
	c.voters = append(without(c.voters, m), m)
}

func (c *change) changeAddress() {
	m := c.subject
	m.end((*simnet.Process).Kill, func() { m.ip = ipOf(spareNumber) })()
	c.voters = append(without(c.voters, m), m)
}

// stopDuringReplacement sends SIGTERM before or while another node fills its new, slow disk.
func (c *change) stopDuringReplacement() {
	replaced := c.away
	startReplaced := replaced.end((*simnet.Process).Kill, replaced.disk.Erase)
	c.bringBack()
	speedUp := replaced.disk.Inject(simdisk.Fault{Delay: c.between(200*time.Millisecond, 500*time.Millisecond)})
	time.AfterFunc(stepTimeout/2, speedUp)
	startReplaced()
	time.Sleep(c.between(500*time.Millisecond, 10*time.Second))
	start := c.subject.terminate()
	c.await("the node stops", c.subject.exited)
	c.await("the others have a quorum without the stopped node", replaced.ready)
	start()
}
