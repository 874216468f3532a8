package cluster

import (
	"context"
	"encoding/binary"
	"errors"
	"log/slog"
	"math"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/raftext"
	"github.com/pyro-cluster/pyro-cluster/cluster/internal/transport"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/sockerr"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/socket"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/backoff"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

// faultDetector starts an election as soon as the leader is gone, long before raft's own timeouts.
// A follower suspects its leader
//
//   - when the connection to the leader has ended and its port refuses a new one: the process has
//     exited;
//   - when nothing has come from the leader for [timing.keepaliveTimeout]: it hangs, or the network does.
//
// The follower then asks the other voters.  If a quorum suspects the leader, the one of them with
// the most complete log stands for election.  So a broken link between two nodes deposes nobody.
//
// After a restart of all nodes there is no leader to suspect.  The best node of a quorum then
// stands for election as soon as these have found each other.
//
// Neither safety nor liveness depends on the detector: raft decides who is elected, and its own
// timeouts keep running.
type faultDetector struct {
	self      string // id of this node
	raft      *raft.Raft
	transport *raftext.Transport
	members   *members
	watch     *leaderWatch
	timing    *timing
	unfit     func() error // see [termConfig.unfit]
	log       *slog.Logger

	// awake is when this process last resumed from a pause, in nanoseconds after epoch.  Heartbeats
	// missed before then say nothing about the leader.
	awake     atomic.Int64
	missed    chan peer  // capacity 1; receives a leader that both this node and another voter suspect
	replacing sync.Mutex // held by replace
}

// run watches each leader that this node follows, until ctx ends.
func (d *faultDetector) run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { d.watchKeepalive(ctx) })
	wg.Go(func() { d.findFirst(ctx) })
	for ctx.Err() == nil {
		changed := d.watch.changes.Channel()
		leader := d.watch.current()
		following, stop := context.WithCancel(ctx)
		if leader.ID != "" && leader.ID != d.self {
			wg.Go(func() { d.watchProcess(following, leader) })
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
		stop()
	}
}

// findFirst triggers the first election after a start, and returns when this node knows a leader.
func (d *faultDetector) findFirst(ctx context.Context) {
	retry := backoff.New(10*time.Millisecond, d.timing.election)
	for d.watch.seen.Load() == 0 && retry.Wait(ctx) {
		d.replace(ctx, peer{}, "no leader since the start")
	}
}

// watchProcess detects the exit of the leader's process, until ctx ends.
func (d *faultDetector) watchProcess(ctx context.Context, leader peer) {
	retry := backoff.New(10*time.Millisecond, d.timing.election)
	for {
		if l, err := d.members.link(ctx, leader); err == nil {
			select {
			case <-l.Done():
			case <-ctx.Done():
			}
		}
		if d.refuses(ctx, leader) {
			d.replace(ctx, leader, "its port refuses")
		}
		if !retry.Wait(ctx) {
			return
		}
	}
}

// refuses reports whether nobody listens at a node's port.
func (d *faultDetector) refuses(ctx context.Context, p peer) bool {
	ctx, cancel := context.WithTimeout(ctx, d.timing.keepaliveTimeout()/4)
	defer cancel()
	conn, err := d.members.dial(ctx, p)
	if err == nil {
		conn.Close()
	}
	return sockerr.IsRefused(err)
}

// watchKeepalive detects a heartbeat timeout of the leader, until ctx ends.  It checks after half of
// [timing.keepaliveTimeout], and then after every eighth.  If its own timer fires late, this node was paused
// or starved and the leader's messages may be waiting in its sockets, so the timeout starts again.
func (d *faultDetector) watchKeepalive(ctx context.Context) {
	defer socket.Timed()()
	period := d.timing.keepaliveTimeout() / 8
	timer := time.NewTimer(period)
	defer timer.Stop()
	replaced := time.Now()
	d.awake.Store(int64(replaced.Sub(epoch)))
	for {
		wait := max(d.timing.keepaliveTimeout()/2-d.silent(), period)
		if d.raft.State() == raft.Leader {
			wait = deadline.UntilTick(d.timing.keepaliveTimeout())
		}
		due := time.Now().Add(wait)
		timer.Reset(wait)
		var missed *peer
		select {
		case <-timer.C:
		case leader := <-d.missed:
			missed = &leader
		case <-ctx.Done():
			return
		}
		if time.Since(due) > period {
			d.awake.Store(int64(time.Since(epoch)))
		}
		switch leader := d.watch.current(); {
		// Without the rate limit, two nodes that are no quorum would keep triggering each other.
		case missed != nil && time.Since(replaced) > period:
			d.replace(ctx, *missed, "another node misses it, too")
			replaced = time.Now()
		case missed == nil && leader.ID != "" && leader.ID != d.self && d.silent() >= d.timing.keepaliveTimeout():
			d.replace(ctx, leader, "heartbeat timeout")
		}
	}
}

// silent returns how long this node has heard nothing from its leader.  A busy leader sends
// something every 20 to 40 ms.  An idle one sends only heartbeats, and the longer interval between
// those is discounted.
func (d *faultDetector) silent() time.Duration {
	heard := d.raft.LastContact()
	if heard.IsZero() || d.raft.State() == raft.Leader {
		return 0 // this node follows no leader
	}
	if heard.Sub(d.transport.LastEntries()) > raftext.IdleAfter/2 {
		heard = heard.Add(max(d.timing.heartbeat()-2*commitTimeout, 0))
	}
	return min(time.Since(heard), time.Since(epoch)-time.Duration(d.awake.Load()))
}

// replace makes this node stand for election if a quorum suspects the leader, and none of those
// voters is a better candidate. leader is the zero peer if there has been none since the start.
func (d *faultDetector) replace(ctx context.Context, leader peer, why string) {
	if !d.replacing.TryLock() {
		return
	}
	defer d.replacing.Unlock()
	term := d.raft.CurrentTerm()
	stillFollows := func() bool {
		_, id := d.raft.LeaderWithID()
		return string(id) == leader.ID && d.raft.State() == raft.Follower && d.raft.CurrentTerm() == term
	}
	voters, others, votes := 0, []peer(nil), false
	for _, s := range d.members.servers() {
		if s.Suffrage != raft.Voter {
			continue
		}
		voters++
		switch id := string(s.ID); id {
		case leader.ID:
		case d.self:
			votes = true
		default:
			others = append(others, peer{id, string(s.Address)})
		}
	}
	if !votes || !stillFollows() {
		return
	}
	asking, cancel := context.WithTimeout(ctx, d.timing.keepaliveTimeout()/2)
	defer cancel()
	question := binary.AppendUvarint(transport.AppendString(nil, leader.ID), term)
	agree, own := 1, d.claim()
	for _, c := range gather(others, func(p peer) (claim, error) { return d.ask(asking, p, question) }) {
		if c.beats(own) {
			return
		}
		agree++
	}
	if agree <= voters/2 || !stillFollows() {
		return
	}
	if leader.ID == "" {
		d.log.Debug("cluster: this node stands for election", "why", why)
	} else {
		d.log.Warn("cluster: leader lost; starting an election", "leader", leader.ID, "why", why)
	}
	if err := d.transport.StandForElection(ctx, raft.ServerID(leader.ID)); err != nil && ctx.Err() == nil {
		d.log.Warn("cluster: cannot start an election", "err", err)
	}
}

// errLeaderAlive is the answer of a node that does not suspect the leader.
var errLeaderAlive = errors.New("cluster: this node does not miss the leader")

// ask returns a voter's claim if that voter suspects the leader too, and an error otherwise.
func (d *faultDetector) ask(ctx context.Context, p peer, question []byte) (claim, error) {
	c := claim{id: p.ID}
	body, err := d.members.call(ctx, p, requestMissing, question, nil)
	if err == nil {
		err = c.parse(body)
	}
	return c, err
}

// handleMissing answers another voter that suspects the leader of a term.
func (d *faultDetector) handleMissing(ctx context.Context, body []byte) ([]byte, error) {
	f := transport.NewReader(body)
	id, term := f.Text(transport.MaxString), f.Uint()
	if err := f.End(); err != nil {
		return nil, err
	}
	leader, missed := d.misses(ctx, id, term)
	switch {
	case !missed && id == "":
		// This node has had a leader, or is a candidate.  An unbeatable claim keeps the asking node
		// from starting an election.
		return (&claim{term: math.MaxUint64}).append(nil), nil
	case !missed:
		return nil, errLeaderAlive
	}
	select {
	case d.missed <- leader: // this node may be the one to stand for election
	default:
	}
	c := d.claim()
	return c.append(nil), nil
}

// misses checks at once whether the leader of a term is gone.  Half of the timeout suffices here: the
// asking node has waited for all of it, and the two did not last hear from the leader at the same
// moment.  An empty id asks whether this node has had no leader since it was opened.
func (d *faultDetector) misses(ctx context.Context, id string, term uint64) (leader peer, missed bool) {
	if id == "" {
		return leader, d.watch.seen.Load() == 0 && d.raft.State() == raft.Follower
	}
	server, known := d.members.server(id)
	leader = peer{id, string(server.Address)}
	_, follows := d.raft.LeaderWithID()
	if !known || (follows != "" && follows != server.ID) || d.raft.CurrentTerm() > term {
		return leader, false
	}
	return leader, d.silent() >= d.timing.keepaliveTimeout()/2 || d.refuses(ctx, leader)
}

// claim is a node's qualification as a candidate: how complete its log is.
type claim struct {
	id          string
	term, index uint64 // position of the last log entry
}

// claim returns this node's claim.  A stalled or full node yields to all others, since it would have
// to transfer leadership at once.
func (d *faultDetector) claim() claim {
	if d.unfit() != nil {
		return claim{id: d.self}
	}
	// Raft exposes the term of the last entry only in its statistics.
	term, _ := strconv.ParseUint(d.raft.Stats()["last_log_term"], 10, 64)
	return claim{id: d.self, term: term, index: d.raft.LastIndex()}
}

// beats reports whether c is a better candidate than other.  With equal logs the smaller id wins, so
// that the votes are not split.
func (c claim) beats(other claim) bool {
	switch {
	case c.term != other.term:
		return c.term > other.term
	case c.index != other.index:
		return c.index > other.index
	}
	return c.id < other.id
}

func (c *claim) append(b []byte) []byte {
	return binary.AppendUvarint(binary.AppendUvarint(b, c.term), c.index)
}

func (c *claim) parse(b []byte) error {
	f := transport.NewReader(b)
	c.term, c.index = f.Uint(), f.Uint()
	return f.End()
}
