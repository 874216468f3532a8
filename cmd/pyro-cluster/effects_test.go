package main

import (
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testport"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/tier"
	"github.com/pyro-cluster/pyro-cluster/server/servertest"
)

// effect is a command line, and all that it changes in a [populated] cluster.  The effects of a list
// run in order.
type effect struct {
	line, input string
	changes     string // sorted keys of a [wholeState], separated by commas
	mayChange   string // a key that the nodes also write in the background
	code        int
	says        string // part of standard error
}

var nameEffects = []effect{
	{line: "ns register new $LIVE", changes: "name new"},
	{line: "ns register shop $DEAD", code: env.ExitFailed},
	{line: "ns register bank $DEAD", code: env.ExitFailed},
	{line: "ns register shop $DEAD --force", changes: "name shop"},
	{line: "ns register --from -", input: "bank $DEAD\nshop.c $LIVE", changes: "name shop.c", code: env.ExitFailed},
	{line: "ns set-metadata shop open", changes: "name shop"},
	{line: "ns join bank $LIVE --member db3", changes: "member bank db3"},
	{line: "ns set-metadata bank v2", changes: "group bank"},
	{line: "ns drain bank db1", changes: `document group-mark/drained/"bank"db1`},
	{line: "ns resume bank db1", changes: `document group-mark/drained/"bank"db1`},
	{line: "ns leave bank db3", changes: "member bank db3"},
	{line: "ns leave pair --dead", changes: "member pair dead", says: "asker stays"},
	{line: "ns leave pair asker", changes: "group pair, member pair asker", says: "all its members get calls"},
	{line: "ns leave gone --dead", changes: "group gone, member gone asker"},

	{line: "ns import -", input: `{"name":"shop","uri":"$LIVE"} {"name":"lost","uri":"$LIVE"}`, changes: "name lost", code: env.ExitFailed},
	{line: "ns import -", input: `{"name":"bank","tags":["v2","contract:old"],"members":[{"member":"db1","uri":"$LIVE"}]}`},
	{line: "ns import -", input: `{"name":"bank","members":[{"member":"db1","uri":"$DEAD"}]}`, code: env.ExitFailed, says: "bank is a group"},
	{line: "ns import -", input: `{"name":"bank","members":[{"member":"db1","uri":"$LIVE","primary":true}]}`, code: env.ExitFailed},
	{line: "ns import -", input: `{"name":"bank","tags":["v1"]}`, code: env.ExitFailed},
	{line: "ns import -", input: `{"name":"bank2","members":[{"member":"retired","uri":"$DEAD"}]}`, code: env.ExitFailed},
	{line: "ns import -", input: `{"name":"shop","members":[{"member":"db1","uri":"$LIVE"}]}`, code: env.ExitFailed},
	{line: "ns import -", input: `{"name":"new","tags":["v1"]}`, code: env.ExitFailed},
	{line: "ns import -", input: `{"name":"pair","tags":["contract:old"],"members":[{"member":"first","uri":"$LIVE"},{"member":"second","uri":"$LIVE"}]}`},
	{line: "ns import - --force", input: `{"name":"bank","members":[{"member":"db1","uri":"$DEAD"}]}`, changes: "member bank db1"},
	// These imports complete what an interrupted one has left, whichever member is missing.
	{line: "ns import -", input: `{"name":"bank2","members":[{"member":"db0","uri":"$DEAD"},{"member":"db1","uri":"$LIVE"}]}`, changes: "member bank2 db0"},
	{line: "ns leave bank2 db0", changes: "member bank2 db0"},
	{line: "ns import -", input: `{"name":"bank2","tags":["v1"],"members":[{"member":"db1","uri":"$LIVE"},{"member":"db2","uri":"$LIVE"}]}`,
		changes: "group bank2, member bank2 db2"},
	{line: "ns import -", input: `{"name":"till","uri":"$LIVE","tags":["group:tills"]} {"name":"tills","members":[{"member":"t2","uri":"$LIVE"}]}`,
		changes: "member tills t2"},

	{line: "ns remove shop", changes: "name shop"},
	{line: "ns remove --prefix shop.", code: env.ExitFailed},
	{line: "ns remove --regex shop.a --yes", changes: "name shop.a"},
	{line: "ns remove --prefix shop. --yes", changes: "name shop.b, name shop.c"},
	{line: "ns remove bank", changes: "group bank, member bank db1, member bank db2"},
	{line: "lock report -- true"},
	{line: "elect report -- true"},
	{line: "acl set $DIR/rules", changes: "document acl"},
}

var eventEffects = []effect{
	{line: "events create news", changes: "events news, topic news"},
	{line: "events create jobs2"},
	{line: "events create jobs --keep 7d --replace", changes: "topic jobs"},
	{line: "events pub jobs d", changes: "events jobs"},
	{line: "events sub jobs --durable mail --count 1", changes: "position jobs mail"},
	{line: "events requeue jobs --durable mail", changes: "position jobs mail"},
	{line: "events purge jobs --before 2", changes: "events jobs"},
	{line: "events remove jobs --durable mail", changes: "consumers jobs mail, position jobs mail"},
	{line: "events remove jobs", changes: "consumers jobs mail2, events jobs, position jobs mail2, topic jobs"},
}

var nodeEffects = []effect{
	{line: "cluster drain node2", changes: "drained node2"},
	{line: "cluster undrain node1"},
	{line: "cluster undrain node2", changes: "drained node2"},
	{line: "cluster transfer"},
}

// deadNodeEffects run after node3 has died, and while node2 answers at its address.
var deadNodeEffects = []effect{
	{line: "cluster drain node3", code: env.ExitFailed},
	{line: "cluster drain node2", changes: "drained node2"},
	{line: "cluster undrain node3", code: env.ExitFailed},
	{line: "cluster remove node3", changes: "node node3"},
}

const ledgerLog = "events $replicated.ledger"

var replicaEffects = []effect{
	{line: "replicate ledger --state get_state,set_state $STOCK", changes: "topic $replicated.ledger", mayChange: ledgerLog},
	{line: "call PYRONAME:ledger deposit joe 1", changes: ledgerLog},
	{line: "replicate save ledger", mayChange: ledgerLog},
	{line: "replicate state ledger --file $DIR/state", mayChange: ledgerLog},
	{line: "replicate load ledger $DIR/state --backup $DIR/replaced", changes: ledgerLog},
	{line: "replicate resume ledger", mayChange: ledgerLog},
	{line: "replicate skip ledger", mayChange: ledgerLog, code: env.ExitFailed},
	{line: "replicate rewrite ledger", mayChange: ledgerLog, code: env.ExitFailed, says: "no tables"},
	{line: "replicate end ledger", changes: ledgerLog + ", topic $replicated.ledger"},
}

// withoutEffects lists the commands, or groups of them, that only read, that work on local files, or
// that run or call other programs.
const withoutEffects = `acl explain, acl list, acl test, agent, audit, backup, cluster leader, cluster members, cluster page,
cluster status, config, context, contract, describe, dev, events info, events replay, events topics, fsck, gateway, gen, keeper,
loadtest, man, ns diff, ns export, ns history, ns holder, ns lease, ns list, ns locks, ns lookup, ns members, ns ping, ns watch,
ns yplookup, recover, replicate list, replicate status, restore, server, sidecar, status, support, tls, top, version`

func TestEachCommandHasItsEffects(t *testing.T) {
	t.Parallel()
	exempt := strings.Split(strings.ReplaceAll(withoutEffects, "\n", " "), ", ")
	all := slices.Concat(nameEffects, eventEffects, nodeEffects, deadNodeEffects, replicaEffects)
	var walk func(parent *cobra.Command)
	walk = func(parent *cobra.Command) {
		for _, cmd := range parent.Commands() {
			name := strings.TrimPrefix(cmd.CommandPath(), "pyro-cluster ")
			if cmd.Hidden || slices.Contains(exempt, name) {
				continue
			}
			if !slices.ContainsFunc(all, func(e effect) bool { return strings.HasPrefix(e.line+" ", name+" ") }) {
				t.Errorf("%q is in no list of effects, and not in withoutEffects", name)
			}
			walk(cmd)
		}
	}
	walk(newRoot(newEnv(env.Machine{})))
}

func TestEffectsOnNamesAndEvents(t *testing.T) {
	t.Parallel()
	tier.Long(t)
	p := populate(t, 1)
	for group, dead := range map[string]string{"pair": "2", "gone": "1"} {
		eventually(t, "dead members of "+group, dead, func() string {
			return strconv.Itoa(strings.Count(p.must("ns members "+group), "refused"))
		})
	}
	p.check(nameEffects)
	p.check(eventEffects)
}

func TestEffectsOnNodes(t *testing.T) {
	t.Parallel()
	tier.Long(t)
	p := populate(t, 3)
	p.check(nodeEffects)
	dead, heir := p.cluster.Nodes()[2], p.cluster.Nodes()[1]
	address := dead.Addr()
	dead.Stop()
	relay(t, address, heir.Addr())
	p.check(deadNodeEffects)
}

// relay passes the connections to one address on to another, until the test ends.
func relay(t *testing.T, from, to string) {
	t.Helper()
	listener, err := net.Listen("tcp", from)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	pass := func(dst, src net.Conn) {
		defer dst.Close()
		io.Copy(dst, src)
	}
	go func() {
		for {
			in, err := listener.Accept()
			if err != nil {
				return
			}
			out, err := net.Dial("tcp", to)
			if err != nil {
				in.Close()
				continue
			}
			go pass(in, out)
			go pass(out, in)
		}
	}()
}

func TestEffectsOnReplicatedObjects(t *testing.T) {
	t.Parallel()
	tier.Long(t)
	p := populate(t, 1)
	p.variables["STOCK"] = startStockBank(t)
	p.check(replicaEffects)
}

// startStockBank starts the bank of examples/replicated, and returns its URI.
func startStockBank(t *testing.T) string {
	t.Helper()
	port := testport.Reserve(t, 1)
	sidecarPod{&command{t: t}, port}.startServer()
	uri := "PYRO:bank@" + join("localhost", port)
	eventually(t, "the error of a call", "", func() string { return cli(t, "call", uri, "balances").stderr })
	return uri
}

// populated is a cluster with names, groups, a lock, topics and dead letters.  Many of them have a
// neighbour with a similar name, which a careless command would change too.
type populated struct {
	t         *testing.T
	cluster   *servertest.Cluster
	variables map[string]string // for command lines and their input
}

const population = `ns register shop $LIVE --tag old
ns register shop.a $LIVE
ns register shop.b $LIVE
ns register shops $LIVE
ns register till $LIVE --tag group:tills
ns join bank $LIVE --member db1
ns join bank $LIVE --member db2 --zone east --weight 3
ns join bank2 $LIVE --member db1
ns set-metadata bank2
ns join pair $DEAD --member asker --style primary
ns join pair $DEAD --member dead
ns join pair $LIVE --member first
ns join pair $LIVE --member second
ns join gone $DEAD --member asker --style primary
events create jobs
events create jobs2 --keep 1d
events pub jobs a b c
events pub jobs2 a b c
events pub jobs2 later --delay 1h`

func populate(t *testing.T, nodes int) *populated {
	t.Helper()
	c, dir := servertest.Start(t, nodes), t.TempDir()
	p := &populated{t, c, map[string]string{
		"LIVE": "PYRO:Pyro.NameServer@" + c.Addrs()[0],
		"DEAD": "PYRO:dead@" + join("127.0.0.1", testport.Reserve(t, 1)),
		"DIR":  dir,
	}}
	writeFile(t, filepath.Join(dir, "rules"), "rules:\n  - who: anyone\n    may: all\n")
	for line := range strings.Lines(population) {
		p.must(line)
	}
	start(t, p.args("ns register leased $LIVE --lease 1h")...).line("registered")
	start(t, append(p.args("lock report2 --ttl 1h -- sh -c"), "echo held; exec sleep 3600")...).line("held")
	p.rejectOne("jobs", "mail")
	p.rejectOne("jobs", "mail2")
	p.rejectOne("jobs2", "mail")
	return p
}

// rejectOne creates a consumer group with a dead letter.
func (p *populated) rejectOne(topic, group string) {
	p.t.Helper()
	ctx := p.t.Context()
	client, err := events.NewClient(p.cluster.Addrs(), events.ClientOptions{})
	if err != nil {
		p.t.Fatal(err)
	}
	defer client.Close()
	worker, err := client.SubscribeDurable(ctx, topic, group, events.DurableOptions{From: 1})
	if err != nil {
		p.t.Fatal(err)
	}
	job, err := worker.Next(ctx)
	if err := errors.Join(err, worker.Reject(ctx, job, errors.New("bad job")), worker.Close()); err != nil {
		p.t.Fatal(err)
	}
}

func (p *populated) expand(text string) string {
	return os.Expand(text, func(name string) string { return p.variables[name] })
}

func (p *populated) args(line string) []string {
	return append([]string{"--ns", p.cluster.Addrs()[0]}, strings.Fields(p.expand(line))...)
}

func (p *populated) must(line string) string {
	p.t.Helper()
	return must(p.t, p.args(line)...)
}

// check runs each command, and compares the whole state before and after it.
func (p *populated) check(effects []effect) {
	p.t.Helper()
	before := stateOf(p.t, p.cluster)
	for _, e := range effects {
		r := cliInput(p.t, p.expand(e.input), p.args(e.line)...)
		if r.code != e.code || !strings.Contains(r.stderr, e.says) {
			p.t.Errorf("%s %s: got exit %d and %q, want %d and %q", e.line, e.input, r.code, r.stderr, e.code, e.says)
		}
		after := stateOf(p.t, p.cluster)
		changed := slices.DeleteFunc(after.changedSince(before), func(key string) bool { return key == e.mayChange })
		if got := strings.Join(changed, ", "); got != e.changes {
			p.t.Errorf("%s %s: changed %q, want %q", e.line, e.input, got, e.changes)
		}
		before = after
	}
}
