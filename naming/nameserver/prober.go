package nameserver

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/tcpdial"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/protocol"
)

const (
	probeInterval  = 500 * time.Millisecond
	probeTimeout   = time.Second
	listInterval   = 5 * time.Second       // time between requests for a server's list of objects
	listRetry      = time.Minute           // replaces listInterval for a server that lacks the method
	probeSpacing   = time.Millisecond      // average time between two probes; beyond 500 servers, rounds get longer
	probeTick      = 20 * time.Millisecond // probes start in small batches, since waking the process costs more than a ping
	maxProbeDelay  = 30 * time.Second      // longest time between probes of a server that is down
	maxProbes      = 256                   // concurrent probes of live servers
	maxDownProbes  = 64                    // concurrent probes of servers that are down
	maxVerdicts    = 256                   // verdicts per command
	maxReason      = 200                   // characters of a verdict's reason, which quotes the member
	probesToDown   = 2                     // consecutive unanswered probes until a server is suspected
	probesInOutage = 5                     // replaces probesToDown while most servers are silent, which may be this node's fault
)

// A new leader needs a handshake with every server.  If it began them faster than its CPU finishes
// them, they would all time out.  So only a few first probes run at a time.  A probe frees its slot
// after firstProbeTurn, since its server may be silent.  An overloaded leader thus begins 80 a
// second.
const (
	maxFirstProbes = 16
	firstProbeTurn = 200 * time.Millisecond
)

// daemonID is the object that every Pyro daemon has.
const daemonID = "Pyro.Daemon"

// Prober health-checks the servers of group members, and commits its verdicts on the members to the
// log.  It is FT-CORBA's fault detector.
//
// It sends one probe per interval to each server (host and port), however many members that has.  A
// probe does what any client does first, so it works with every Pyro server: connect, CONNECT with
// the object id of one member, and PING.  A server of this project confirms in its answer that it has
// the objects of all its members ([core.Proxy.CheckHealth]).  While it does, the next probes are only
// a PING on that connection.  Twice a minute it is replaced, unless it has TLS and a new one would show
// the same ([core.Proxy.CheckRenewal]).
//
// Other servers get a new connection for each probe, because an open one occupies a worker of a stock
// server.  Their members take turns.  If they have several, they are also asked for their lists of
// objects (registered() of "Pyro.Daemon"): every 5 s, and at once when an object is missing or the
// server is back.
//
// A refused connection makes all members of the server suspect at once, and an unknown object that
// one member, because both answers are definite.  A timeout or other transient failure must occur
// twice in a row.  A daemon counts as alive if it is too busy ("no free workers"), rejects the
// handshake, or disagrees with Proxy about TLS.  One success clears the suspicion.
//
// A host name that DNS denies counts like a timeout.  After any other failure of DNS, the probe goes
// to the address at which the server last answered, unless Proxy has a Dial.  If the server has never
// answered, the members that joined under this leader are suspected, and the others keep their state.
//
// Probes of a server whose members are all suspect back off, to about a quarter of its downtime and
// at most 30 s.  They have their own concurrency limit, and never delay other probes.  A member
// that joins or registers again counts as alive, so its server is probed in the next interval.
//
// A node that may itself be at fault withholds its verdicts (compare Lifeguard, arXiv:1707.00788).
// The prober resets its failure counts when the node loses the leadership or its quorum.  It
// ignores a probe that ended well after its timeout, because the process was paused or starved.
// And while most servers, on several hosts, do not answer, it requires five failures instead of
// two.
//
// It does not probe entries outside groups, or members whose URI is not PYRO:object@host:port.
type Prober struct {
	Store    Store
	Leader   Leadership
	Interval time.Duration     // time between two probes of a server; zero means 500 ms
	Timeout  time.Duration     // timeout of a probe; zero means 1 s
	Proxy    core.ProxyOptions // options of the connections, such as TLS; Serializer and MaxMessageBytes are ignored
	Logger   *slog.Logger      // gets each verdict, and failures to read or write the store; nil discards them

	// OnCertificate gets the expiry of each certificate that a server shows to a probe.  It is called
	// concurrently, and may be nil.
	OnCertificate func(server python.URI, expires time.Time)

	// OnUnchecked is called after each probe with the reason why this node could not make it, or with
	// nil.  It is called concurrently, and may be nil.
	OnUnchecked func(server python.URI, cause error)

	probe func(ctx context.Context, uri python.URI, objects []string) (confirmation, error) // for tests
	list  func(ctx context.Context, daemon python.URI) ([]string, error)                    // for tests
}

// Run probes while the node is the leader, until ctx ends, and returns ctx's cause.
func (p *Prober) Run(ctx context.Context) error {
	r := proberRun{Prober: *p, followed: time.Now()}
	client := newProbeClient(r.Proxy)
	defer client.kept.close()
	r.setDefaults(client)
	var writing sync.WaitGroup
	writing.Go(func() { r.write(ctx) })
	runOnLeader(ctx, r.Leader, r.Interval, r.round, r.forget)
	r.probes.Wait()
	writing.Wait()
	return context.Cause(ctx)
}

// proberRun is the state of one Run.
type proberRun struct {
	Prober
	verdicts   chan fsm.Verdict // queue of the writer
	slots      chan struct{}    // semaphore for probes of live servers
	downSlots  chan struct{}    // semaphore for probes of servers that are down
	firstSlots chan struct{}    // semaphore for the first probe of each server
	probes     sync.WaitGroup
	revision   uint64 // revision from which servers was built
	outage     bool   // most servers do not answer

	mu      sync.Mutex         // guards what follows, and the servers
	servers map[string]*target // keyed by host:port; nil when not leading

	followed  time.Time // when this node was last seen not to lead
	inherited uint64    // members that joined up to this revision did so under an earlier leader
}

// target is a server that hosts members of groups.
type target struct {
	uri     python.URI     // URI of its Pyro.Daemon
	members []targetMember // copy-on-write
	down    bool           // all its members are suspect
	since   time.Time      // when a member was last suspected
	joined  uint64         // revision at which a member last joined
	busy    bool           // a probe is under way
	turn    int            // selects the member for the next probe
	silent  int            // probes in a row without an answer
	reason  string         // error of the last unanswered probe
	listing time.Time      // when to ask for the list of objects
	due     time.Time      // when to probe, if it is down

	hasAnswered bool           // it has answered this leader
	address     netip.AddrPort // where it last answered; invalid if unknown
	unreached   int            // probes that found no usable address, before its first answer
}

// targetMember is one incarnation of a member, as the registry has it.
type targetMember struct {
	group, id string
	joined    uint64
	uri       python.URI
	health    fsm.Health
}

func (r *proberRun) setDefaults(client *probeClient) {
	if r.Interval <= 0 {
		r.Interval = probeInterval
	}
	if r.Timeout <= 0 {
		r.Timeout = probeTimeout
	}
	r.Logger = loggerOr(r.Logger)
	client.sawCertificate = r.OnCertificate
	if r.probe == nil {
		r.probe = client.check
	}
	if r.list == nil {
		r.list = client.registered
	}
	r.verdicts = make(chan fsm.Verdict, maxVerdicts)
	r.slots, r.downSlots = make(chan struct{}, maxProbes), make(chan struct{}, maxDownProbes)
	r.firstSlots = make(chan struct{}, maxFirstProbes)
}

// forget drops all observations.  A node that regains the leadership or its quorum starts afresh.
func (r *proberRun) forget() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.servers, r.revision, r.outage = nil, 0, false
	r.followed = time.Now()
}

// round probes each server that is due.  The probes are spread evenly over the interval, in random
// order, so that neither this node nor a machine with many servers sees a large burst.
func (r *proberRun) round(ctx context.Context) {
	start := time.Now()
	if err := r.refresh(ctx); err != nil {
		if ctx.Err() == nil {
			r.Logger.LogAttrs(ctx, slog.LevelWarn, "no probing: the registry cannot be read", slog.Any("error", err))
		}
		r.forget()
		return
	}
	r.suspectUnresponsive(ctx)
	servers := r.dueServers(start)
	length := max(r.Interval, probeSpacing*time.Duration(len(servers)))
	rand.Shuffle(len(servers), func(i, j int) { servers[i], servers[j] = servers[j], servers[i] })
	for i, s := range servers {
		offset := length * time.Duration(i) / time.Duration(len(servers))
		due := start.Add(offset.Truncate(probeTick))
		if !deadline.Sleep(ctx, time.Until(due)) || !r.Leader.IsLeader() {
			return
		}
		if !r.start(ctx, s) {
			return
		}
	}
	if length > r.Interval {
		// Without this pause the next round would begin at once, and skip the servers of the last
		// batch, which are still being probed.
		deadline.Sleep(ctx, time.Until(start.Add(length)))
	}
}

// refresh rebuilds the targets from the registry.  A server keeps its state as long as it has a
// member.
func (r *proberRun) refresh(ctx context.Context) error {
	v, err := viewStore(ctx, r.Store)
	if err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.servers != nil && v.Revision() == r.revision {
		return nil
	}
	if r.servers == nil {
		r.inherited = lastJoinBefore(v, r.followed)
	}
	servers := make(map[string]*target, len(r.servers))
	for g := range v.Groups("") {
		for i := range g.Members {
			m := &g.Members[i]
			uri, err := python.ParseURI(m.URI)
			if err != nil || uri.Protocol != "PYRO" || uri.Host == "" {
				continue
			}
			address := protocol.Location(uri)
			s := servers[address]
			if s == nil {
				s = r.servers[address]
				if s == nil {
					s = &target{uri: python.URI{Protocol: "PYRO", Object: daemonID, Host: uri.Host, Port: uri.Port}}
				}
				s.members, s.down, s.since = nil, true, time.Time{}
				servers[address] = s
			}
			s.add(g.Name, m, uri)
		}
	}
	r.servers, r.revision = servers, v.Revision()
	return nil
}

// add adds a member of a group to its server.
func (s *target) add(group string, m *fsm.Member, uri python.URI) {
	health := m.Health
	if !m.IsDead() { // an unready or drained member may still die
		health = fsm.Alive
	}
	s.members = append(s.members, targetMember{group, m.ID, m.Joined, uri, health})
	s.down = s.down && health == fsm.Suspect
	if m.Joined > s.joined { // a server that has just joined is alive
		s.joined, s.silent = m.Joined, 0
	}
	if since := time.Unix(0, m.Since); since.After(s.since) {
		s.since = since
	}
}

// suspectUnresponsive suspects the members of servers that have missed enough probes.  It runs at
// the start of a round, when every other server has been probed since the first miss.  Only then
// can a server's fault be told from this node's own.
func (r *proberRun) suspectUnresponsive(ctx context.Context) {
	var down []*target
	r.mu.Lock()
	living, silent, hosts := 0, 0, map[string]bool{}
	for _, s := range r.servers {
		if s.down {
			continue
		}
		living++
		if s.silent > 0 {
			silent++
			hosts[s.uri.Host] = true
		}
		if s.silent >= probesToDown {
			down = append(down, s)
		}
	}
	outage := 2*silent > living && len(hosts) > 1
	begins := outage && !r.outage
	r.outage = outage
	var verdicts []fsm.Verdict
	for _, s := range down {
		if s.silent >= probesInOutage || !outage {
			verdicts = append(verdicts, verdictsOn(s.members, fsm.Suspect, s.reason)...)
		}
	}
	r.mu.Unlock()
	if begins {
		r.Logger.LogAttrs(ctx, slog.LevelWarn, "most group members fail their health checks: check this node's network",
			slog.Int("silent", silent), slog.Int("servers", living))
	}
	r.send(ctx, verdicts)
}

// dueServers returns the servers to probe: all live ones, and those that are down and due, as far
// as slots are free.
func (r *proberRun) dueServers(now time.Time) []*target {
	r.mu.Lock()
	defer r.mu.Unlock()
	var due []*target
	free := cap(r.downSlots) - len(r.downSlots)
	for _, s := range r.servers {
		switch {
		case s.busy:
		case !s.down:
			s.due = time.Time{}
			due = append(due, s)
		case s.due.IsZero():
			s.due = now.Add(r.pause(now.Sub(s.since)))
		case free > 0 && !now.Before(s.due):
			free--
			due = append(due, s)
		}
	}
	return due
}

// pause returns the time until the next probe of a server, given how long it has been down.
func (r *proberRun) pause(down time.Duration) time.Duration {
	longest := min(max(down/4, r.Interval), maxProbeDelay)
	return longest - rand.N(longest/4+1)
}

// start starts a probe once a slot is free.  It returns false if ctx ends first.
func (r *proberRun) start(ctx context.Context, s *target) bool {
	r.mu.Lock()
	slots := r.slots
	if s.down {
		slots = r.downSlots // dueServers has checked that a slot is free
	}
	s.busy = true
	isFirst := s.turn == 0 && !s.down
	r.mu.Unlock()
	select {
	case slots <- struct{}{}:
	case <-ctx.Done():
		return false
	}
	endTurn := func() {}
	if isFirst {
		endTurn = r.awaitFirstTurn()
	}
	r.probes.Go(func() {
		defer func() { <-slots }()
		defer endTurn()
		r.send(ctx, r.examine(ctx, s))
		r.mu.Lock()
		s.busy = false
		r.mu.Unlock()
	})
	return true
}

// awaitFirstTurn waits until the first probe of a server may begin, at most for firstProbeTurn.
func (r *proberRun) awaitFirstTurn() (endTurn func()) {
	r.firstSlots <- struct{}{}
	endTurn = sync.OnceFunc(func() { <-r.firstSlots })
	time.AfterFunc(firstProbeTurn, endTurn)
	return endTurn
}

// examine probes a server and returns the verdicts that follow from its answer.  suspectUnresponsive
// handles servers that do not answer.
func (r *proberRun) examine(ctx context.Context, s *target) []fsm.Verdict {
	r.mu.Lock()
	members, wasDown := s.members, s.down
	s.turn++
	asked := members[s.turn%len(members)]
	isListDue := wasDown || !time.Now().Before(s.listing)
	r.mu.Unlock()

	o := r.probeServer(ctx, s, asked.uri, objectsOf(members))
	if ctx.Err() != nil {
		return nil
	}
	r.recordResult(s, o)
	r.reportUnchecked(s, o)

	answer, result, err := o.answer, o.result, o.err
	switch result {
	case probeInconclusive:
		return r.judgeUnchecked(s, members, err)
	case probeNoAnswer:
		return nil
	case probeRefused:
		return verdictsOn(members, fsm.Suspect, err.Error())
	}
	if answer == confirmed {
		return verdictsOn(members, fsm.Alive, "")
	}
	isNews := answer == withdrawn || (result == probeMissing && asked.health == fsm.Alive)
	// Ask for the list only if the server accepted this connection.  Otherwise it would refuse the
	// next one too.
	if len(members) > 1 && (isListDue || isNews) && (err == nil || result == probeMissing) {
		if verdicts, ok := r.examineAll(tcpdial.WithAddress(ctx, o.via), s, members); ok {
			return verdicts
		}
	}
	switch {
	case result == probeMissing:
		return verdictsOn([]targetMember{asked}, fsm.Suspect, err.Error())
	case wasDown: // assume that the other objects exist, until their turn
		return verdictsOn(members, fsm.Alive, "")
	}
	return verdictsOn([]targetMember{asked}, fsm.Alive, "")
}

// objectsOf returns the object ids of the members, each once.
func objectsOf(members []targetMember) []string {
	objects := make([]string, len(members))
	for i := range members {
		objects[i] = members[i].uri.Object
	}
	slices.Sort(objects)
	return slices.Compact(objects)
}

// recordResult updates a server's failure count, address and backoff.
func (r *proberRun) recordResult(s *target, o probeOutcome) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s.rememberAddress(o)
	switch o.result {
	case probeInconclusive:
	case probeNoAnswer:
		s.silent++
		s.reason = o.err.Error()
	default:
		s.silent = 0
	}
	if s.down && o.result != probeAlive {
		now := time.Now()
		s.due = now.Add(r.pause(now.Sub(s.since)))
	}
}

// reportUnchecked calls OnUnchecked.
func (r *proberRun) reportUnchecked(s *target, o probeOutcome) {
	if r.OnUnchecked == nil || o.isLate {
		return
	}
	var cause error
	if o.result == probeInconclusive {
		cause = o.err
	}
	r.OnUnchecked(s.uri, cause)
}

// examineAll asks a server for its list of objects.  ok is false if that fails.
func (r *proberRun) examineAll(ctx context.Context, s *target, members []targetMember) (verdicts []fsm.Verdict, ok bool) {
	ctx, cancel := context.WithTimeout(ctx, r.Timeout)
	defer cancel()
	ids, err := r.list(ctx, s.uri)
	again := listInterval
	if err != nil && !errors.Is(err, python.CommunicationError) { // the server answered, but lacks the method
		again = listRetry
	}
	r.mu.Lock()
	s.listing = time.Now().Add(again)
	r.mu.Unlock()
	if err != nil {
		return nil, false
	}
	has := make(map[string]bool, len(ids))
	for _, id := range ids {
		has[id] = true
	}
	for i := range members {
		health, reason := fsm.Alive, ""
		if !has[members[i].uri.Object] {
			health, reason = fsm.Suspect, protocol.Location(s.uri)+" has no such object"
		}
		verdicts = append(verdicts, verdictsOn(members[i:i+1], health, reason)...)
	}
	return verdicts, true
}

// verdictsOn returns verdicts for the members whose recorded health differs from health.
func verdictsOn(members []targetMember, health fsm.Health, reason string) []fsm.Verdict {
	var verdicts []fsm.Verdict
	for _, m := range members {
		if m.health != health {
			verdicts = append(verdicts, fsm.Verdict{
				Group: m.group, Member: m.id, Joined: m.joined, Health: health, Reason: fmt.Sprintf("%.*s", maxReason, reason),
			})
		}
	}
	return verdicts
}

// send hands verdicts to the writer.
func (r *proberRun) send(ctx context.Context, verdicts []fsm.Verdict) {
	for _, v := range verdicts {
		select {
		case r.verdicts <- v:
		case <-ctx.Done():
			return
		}
	}
}

// write commits verdicts until ctx ends, batching those that are queued.
func (r *proberRun) write(ctx context.Context) {
	for {
		var verdicts []fsm.Verdict
		select {
		case v := <-r.verdicts:
			verdicts = append(verdicts, v)
		case <-ctx.Done():
			return
		}
		for len(verdicts) < maxVerdicts && len(r.verdicts) > 0 {
			verdicts = append(verdicts, <-r.verdicts)
		}
		r.apply(ctx, verdicts)
	}
}

// apply commits one batch.  A failure loses nothing, because the next round reaches the same
// verdicts.
func (r *proberRun) apply(ctx context.Context, verdicts []fsm.Verdict) {
	if !r.Leader.IsLeader() {
		return
	}
	_, err := applyToStore(ctx, r.Store, fsm.Command{Kind: fsm.KindHealth, Verdicts: verdicts, Actor: "prober"})
	if err != nil {
		r.Logger.LogAttrs(ctx, slog.LevelWarn, "verdicts not written", slog.Int("count", len(verdicts)), slog.Any("error", err))
		return
	}
	for _, v := range verdicts {
		r.Logger.LogAttrs(ctx, slog.LevelInfo, "member", slog.String("group", v.Group), slog.String("member", v.Member),
			slog.Bool("alive", v.Health == fsm.Alive), slog.String("reason", v.Reason))
	}
}
