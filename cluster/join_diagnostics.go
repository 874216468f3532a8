package cluster

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/storage"
	"github.com/pyro-cluster/pyro-cluster/cluster/internal/transport"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/sockerr"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

// A node logs why it has no leader after diagnoseAfter without progress, and repeats that at
// intervals of up to maxDiagnoseInterval.
const (
	diagnoseAfter       = 3 * time.Second
	maxDiagnoseInterval = 10 * time.Minute
)

// joinDiagnostics logs, for operators, why a node cannot join a cluster or finds no leader.
type joinDiagnostics struct {
	ctx     context.Context // ends when the node stops
	self    peer
	opts    *Options
	dir     *storage.Dir
	port    *transport.Port
	members *members
	peers   *peerList
	watch   *leaderWatch
	// failure returns the error of the last attempt to form or join a cluster; nil if there is
	// none.
	failure func() *string
}

// run logs the reasons once after a while without progress, and then with exponential backoff.  A
// node that has joined checks once whether the others can reach it: a leader would not otherwise
// notice that its followers cannot.
func (e *joinDiagnostics) run() {
	wait, since, checked := diagnoseAfter, time.Now(), false
	stage := e.stage()
	for deadline.WaitTick(e.ctx, diagnoseAfter/6) {
		now := e.stage()
		if now != stage {
			wait, since, stage = diagnoseAfter, time.Now(), now
		}
		if time.Since(since) < wait || (stage.in && checked) {
			continue
		}
		since = time.Now()
		var reasons []string
		if stage.in {
			reasons = e.unreachableFor(e.peers.distinct())
			checked = true
		} else {
			reasons = e.obstacles()
			wait = min(10*wait, maxDiagnoseInterval)
		}
		if e.stage() != stage || len(reasons) == 0 {
			continue // solved meanwhile
		}
		message := "cluster: this node has no leader"
		switch {
		case stage.in:
			message = "cluster: this node and others do not reach each other"
		case stage.cluster == "":
			message = "cluster: this node is in no cluster yet"
		}
		e.opts.Logger.Warn(message, "why", strings.Join(reasons, "; "))
	}
}

// joinStage is how far a node has come in joining a cluster.  Any change counts as progress.
type joinStage struct {
	in               bool // the node knows a leader
	cluster, promise string
	bound            bool
}

func (e *joinDiagnostics) stage() joinStage {
	id := e.dir.Identity()
	s := joinStage{in: e.watch.current().ID != "", cluster: id.Cluster}
	if id.Promise != nil {
		s.promise, s.bound = id.Promise.Cluster, id.Promise.Bound
	}
	return s
}

// obstacles returns the reasons why this node has no leader, each with advice.
func (e *joinDiagnostics) obstacles() []string {
	others := e.peers.distinct()
	if len(others) == 0 {
		if e.opts.Expect == 1 || e.dir.Identity().Cluster != "" {
			return nil // a cluster of one: raft or the disk says what is wrong
		}
		return []string{e.explainAlone()}
	}
	reasons := append(e.explainAwaited(), e.unreachableFor(others)...)
	if len(reasons) > 0 {
		return reasons
	}
	if err := e.failure(); err != nil {
		return []string{strings.ReplaceAll(*err, errNotRun.Error()+": ", "")}
	}
	return e.mismatches()
}

// explainAwaited returns a reason if no member answers of the cluster that this node has begun to join.
func (e *joinDiagnostics) explainAwaited() []string {
	awaited := awaitedCluster(e.dir.Identity())
	if awaited == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(e.ctx, healthTimeout)
	defer cancel()
	if _, found := wayIn(e.peers.discover(ctx), nil); found {
		return nil
	}
	return []string{fmt.Sprintf("this node waits for cluster %s, which it has begun to join, and no member answers: "+
		"start them, or if that cluster is gone for good, stop this node, empty %s and start it again", awaited, e.dir.Path)}
}

// explainAlone says what is wrong if all addresses of --join are the one that this node advertises.
func (e *joinDiagnostics) explainAlone() string {
	ctx, cancel := context.WithTimeout(e.ctx, e.opts.timing.request)
	defer cancel()
	if l, err := e.members.links.Get(ctx, e.self.Address, ""); err == nil && l.Peer.ID != e.self.ID {
		return fmt.Sprintf("this node advertises %s, where node %s answers: check --raft-advertise",
			e.self.Address, l.Peer.ID)
	}
	return "--join names no node but this one: name the others with their --raft-port"
}

// mismatches says why nodes that reach each other form no cluster.
func (e *joinDiagnostics) mismatches() []string {
	id := e.dir.Identity()
	if id.Cluster != "" {
		return nil // an election is under way, which raft logs
	}
	ctx, cancel := context.WithTimeout(e.ctx, healthTimeout)
	defer cancel()
	var reasons []string
	fresh := 1
	for _, st := range e.peers.discover(ctx) {
		switch {
		case isPromisedElsewhere(st, id):
			reasons = append(reasons, fmt.Sprintf("node %s at %s waits for cluster %s: see its log", st.ID, st.Address, st.promise))
		case !st.fresh:
		case st.expect != uint64(e.opts.Expect):
			reasons = append(reasons, fmt.Sprintf(
				"node %s at %s has --expect %d, this one %d: give all nodes of a new cluster the same",
				st.ID, st.Address, st.expect, e.opts.Expect))
		default:
			fresh++
		}
	}
	switch {
	case len(reasons) > 0:
	case e.opts.Expect == 0:
		reasons = append(reasons,
			"the nodes of --join are in no cluster either: give --expect if they are to form a new one")
	case fresh < e.opts.Expect:
		reasons = append(reasons, fmt.Sprintf(
			"%d of %d expected nodes are there: start the others, and name them all in --join",
			fresh, e.opts.Expect))
	}
	return reasons
}

// unreachableFor asks other nodes whether they reach this one.  It returns a message for each node
// that cannot, or that does not answer.
func (e *joinDiagnostics) unreachableFor(others []peer) []string {
	ctx, cancel := context.WithTimeout(e.ctx, e.opts.timing.request)
	defer cancel()
	leader := e.watch.current().ID
	in := leader != ""
	reasons := make([]string, len(others))
	var looks sync.WaitGroup
	for i, p := range others {
		looks.Go(func() {
			l, err := e.members.links.Get(ctx, p.Address, p.ID)
			if err != nil {
				v, otherVersion := errors.AsType[transport.VersionError](err)
				switch {
				case otherVersion:
					reasons[i] = fmt.Sprintf("%s: %v", p.Address, v)
				case in && p.ID != leader: // a node that has a leader does not need the other followers
				case in:
					reasons[i] = fmt.Sprintf("the leader, node %s, cannot be reached at %s: %s: check its --raft-advertise",
						p.ID, p.Address, e.explainDialled(p.Address, err))
				default:
					reasons[i] = fmt.Sprintf("%s: %s: start that node, or check --join, "+
						"which takes the others' --raft-port (9092 by default)",
						p.Address, e.explainDialled(p.Address, err))
				}
				return
			}
			if l.Peer.ID == e.self.ID {
				return
			}
			body, err := l.Call(ctx, requestReach, nil, nil)
			if err == nil && len(body) > 0 {
				reasons[i] = fmt.Sprintf("node %s cannot reach this one at %s: %s: check --raft-advertise, or --host",
					l.Peer.ID, e.self.Address, body)
			}
		})
	}
	looks.Wait()
	reasons = slices.DeleteFunc(reasons, func(r string) bool { return r == "" })
	slices.Sort(reasons)
	const shown = 5
	if more := len(reasons) - shown; more > 0 {
		reasons = append(reasons[:shown], fmt.Sprintf("and %d more", more))
	}
	return reasons
}

// handleReach dials the node that asks.
func (e *joinDiagnostics) handleReach(ctx context.Context, from *transport.Hello) []byte {
	ctx, cancel := context.WithTimeout(ctx, e.opts.timing.request/2)
	defer cancel()
	conn, _, err := e.port.Connect(ctx, transport.KindProbe, from.Address, from.ID)
	if err != nil {
		text := explain(err)
		return []byte(text[:min(len(text), transport.MaxString)])
	}
	conn.Close()
	return nil
}

// explainDialled says why the connection to another node's address failed.
func (e *joinDiagnostics) explainDialled(address string, err error) string {
	if !errors.Is(err, context.DeadlineExceeded) {
		return explain(err)
	}
	// A node answers a hello at once.  Most other services wait for more bytes.
	ctx, cancel := context.WithTimeout(e.ctx, readyTimeout)
	defer cancel()
	conn, err := e.port.DialTCP(ctx, address)
	if err != nil {
		return explain(err)
	}
	conn.Close()
	return textOtherService
}

const textOtherService = "another service answers there"

// explain says in plain words why a node cannot be reached.
func explain(err error) string {
	if e, ok := errors.AsType[*transport.InsecureError](err); ok {
		return e.Error() // the text already includes advice
	}
	if v, ok := errors.AsType[transport.VersionError](err); ok {
		return v.Error()
	}
	_, notTLS := errors.AsType[tls.RecordHeaderError](err)
	dns, unresolved := errors.AsType[*net.DNSError](err)
	switch {
	case unresolved && dns.IsNotFound:
		return "no such host"
	case unresolved:
		return "the name cannot be resolved: " + dns.Err
	case sockerr.IsRefused(err):
		return "nobody listens there"
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, os.ErrDeadlineExceeded):
		return "the machine is down, the node hangs, or a firewall is in between"
	case notTLS, errors.Is(err, transport.ErrProtocol), errors.Is(err, io.EOF), sockerr.IsReset(err):
		return textOtherService
	}
	return strings.TrimPrefix(err.Error(), errNotRun.Error()+": ")
}
