package nameserver

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/deadline"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/protocol"
)

const (
	probeInterval  = 500 * time.Millisecond
	probeTimeout   = time.Second
	listInterval   = 5 * time.Second  // between two questions to a server which of its objects it still has
	listRetry      = time.Minute      // the same, of a server that does not tell
	probeSpacing   = time.Millisecond // between two probes: of more than 500 servers each has its turn less often
	maxProbeDelay  = 30 * time.Second // between two probes of a server that has been down for long
	maxProbes      = 256              // of servers that were alive, at once
	maxDownProbes  = 64               // of servers that were down, at once
	maxVerdicts    = 256              // of one command
	maxReason      = 200              // characters of a verdict's reason, of which the member wrote a part
	probesToDown   = 2                // probes in a row without an answer until a server is taken for down
	probesInOutage = 5                // the same while most servers do not answer, which may be this node's own trouble
)

// daemonID is the object that every Pyro daemon has.
const daemonID = "Pyro.Daemon"

// Prober watches the servers of group members and writes verdicts about the members into the log
// (FT-CORBA's fault detector).
//
// It sends one probe to each server (host and port) in each interval, however many members the
// server has.  A probe is what any client would do first, so it works with every Pyro server:
// connect, CONNECT for the object id of one member, PING, disconnect.  The members take turns.  The
// prober does not keep the connection: Python's servers have a limited number of workers and each
// connection holds one.  It asks a server with several members every 5 s for the list of its
// objects (registered() of "Pyro.Daemon"), and at once when a probe found that an object is missing
// or that the server is back.
//
// All members of a server are suspected as soon as its machine refuses the connection, and one
// member as soon as its daemon does not know the object: both answers are certain.  Silence and
// whatever else may be chance must come twice in a row.  A daemon that is too busy for another
// client ("no free workers") or that turns this one away lives.  So does one that answers with TLS
// where Proxy has none, or the other way round.  One success ends the suspicion.
//
// A server whose members are all suspected is probed ever more rarely: its next probe comes after
// about a quarter of the time that it has been down, at most 30 s.  These probes have slots of
// their own and never delay the others.  A member that joins or registers again is taken for alive,
// so that its server is probed in the next interval.
//
// A node that has troubles of its own writes no verdicts (compare Lifeguard, arXiv:1707.00788).
// The prober forgets all silences when the node loses its leadership or cannot read the registry,
// which takes a majority; it does not count a probe that ended much later than its time-out,
// because the process was suspended or starved; and while most servers, of several hosts, are
// silent, it takes five probes instead of two.
//
// Entries without a group are not probed, nor are members whose URI is not of the form
// PYRO:object@host:port.
type Prober struct {
	Store    Store
	Leader   Leadership
	Interval time.Duration     // between two probes of a server; zero means 500 ms
	Timeout  time.Duration     // of a probe; zero means 1 s
	Proxy    core.ProxyOptions // of the connections, for TLS; Serializer and MaxMessageBytes are not used
	Logger   *slog.Logger      // gets each verdict, and failures to read or write the store; nil discards them

	probe func(ctx context.Context, uri python.URI) error                // for tests
	list  func(ctx context.Context, daemon python.URI) ([]string, error) // for tests
}

// Run probes while the node is the leader, until ctx ends, and returns ctx's cause.
func (p *Prober) Run(ctx context.Context) error {
	r := proberRun{Prober: *p}
	r.setDefaults()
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
	verdicts  chan fsm.Verdict // to write
	slots     chan struct{}    // one for each probe under way of a server that was alive
	downSlots chan struct{}    // and of one that was down
	probes    sync.WaitGroup
	revision  uint64 // of the registry that servers was made from
	outage    bool   // most servers are silent

	mu      sync.Mutex         // guards what follows, and the servers
	servers map[string]*target // by host:port; nil when not leading
}

// target is a daemon that has members of groups.
type target struct {
	uri     python.URI     // of its daemon
	members []targetMember // replaced as a whole, never changed
	down    bool           // the registry has no member that is alive
	since   time.Time      // when the last of them was suspected
	joined  uint64         // when the last of them joined, as a revision
	busy    bool           // a probe is under way
	turn    int            // whose object the next probe asks for
	silent  int            // probes in a row without an answer
	reason  string         // of the last of them
	listing time.Time      // when to ask for the list of objects
	due     time.Time      // when to probe, if it is down
}

// targetMember is one life of a member, as the registry has it.
type targetMember struct {
	group, id string
	joined    uint64
	uri       python.URI
	health    fsm.Health
}

func (r *proberRun) setDefaults() {
	if r.Interval <= 0 {
		r.Interval = probeInterval
	}
	if r.Timeout <= 0 {
		r.Timeout = probeTimeout
	}
	r.Logger = loggerOr(r.Logger)
	client := newProbeClient(r.Proxy)
	if r.probe == nil {
		r.probe = client.connect
	}
	if r.list == nil {
		r.list = client.registered
	}
	r.verdicts = make(chan fsm.Verdict, maxVerdicts)
	r.slots, r.downSlots = make(chan struct{}, maxProbes), make(chan struct{}, maxDownProbes)
}

// forget drops what is known: a node that leads again, or is in touch with the others again, begins
// anew.
func (r *proberRun) forget() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.servers, r.revision, r.outage = nil, 0, false
}

// round probes every server once that is due.  The probes begin evenly spread over the interval and
// in a new order each time, so that neither this node nor a machine with many servers gets them all
// at once.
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
		due := start.Add(length * time.Duration(i) / time.Duration(len(servers)))
		if !deadline.Sleep(ctx, time.Until(due)) || !r.Leader.IsLeader() {
			return
		}
		if !r.start(ctx, s) {
			return
		}
	}
}

// refresh reads the registry.  What is known of a server is kept as long as it has a member.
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
				if s = r.servers[address]; s == nil {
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
	s.members = append(s.members, targetMember{group, m.ID, m.Joined, uri, m.Health})
	s.down = s.down && m.Health == fsm.Suspect
	if m.Joined > s.joined { // a server that has just joined is alive
		s.joined, s.silent = m.Joined, 0
	}
	if since := time.Unix(0, m.Since); since.After(s.since) {
		s.since = since
	}
}

// suspectUnresponsive suspects the members of servers that were silent for long enough.  It does so at the
// beginning of a round, when every other server has been probed since the first of these silences:
// only that tells a server's trouble from this node's own.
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
		r.Logger.LogAttrs(ctx, slog.LevelWarn, "most servers of object groups do not answer: is this node's network in order?",
			slog.Int("silent", silent), slog.Int("servers", living))
	}
	r.send(ctx, verdicts)
}

// dueServers returns the servers to probe: all that are alive, and of the others those whose time
// has come, as far as there are slots.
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

// start begins a probe when a slot is free; false if ctx ended before.
func (r *proberRun) start(ctx context.Context, s *target) bool {
	r.mu.Lock()
	slots := r.slots
	if s.down {
		slots = r.downSlots // dueServers has seen that one is free
	}
	s.busy = true
	r.mu.Unlock()
	select {
	case slots <- struct{}{}:
	case <-ctx.Done():
		return false
	}
	r.probes.Go(func() {
		defer func() { <-slots }()
		r.send(ctx, r.examine(ctx, s))
		r.mu.Lock()
		s.busy = false
		r.mu.Unlock()
	})
	return true
}

// examine probes a server and returns the verdicts that follow from its answer.  Those that follow
// from silence are suspectUnresponsive's.
func (r *proberRun) examine(ctx context.Context, s *target) []fsm.Verdict {
	r.mu.Lock()
	members, wasDown := s.members, s.down
	s.turn++
	asked := members[s.turn%len(members)]
	isListDue := wasDown || !time.Now().Before(s.listing)
	r.mu.Unlock()

	began := time.Now()
	probing, cancel := context.WithTimeout(ctx, r.Timeout)
	defer cancel()
	err := r.probe(probing, asked.uri)
	if ctx.Err() != nil {
		return nil
	}
	result := classifyProbe(err)
	if result == probeNoAnswer && time.Since(began) > r.Timeout+r.Timeout/10 {
		result = probeInconclusive // this process did not run when the answer may have come
	}
	r.recordResult(s, result, err)

	switch result {
	case probeInconclusive, probeNoAnswer:
		return nil
	case probeRefused:
		return verdictsOn(members, fsm.Suspect, err.Error())
	}
	isNews := result == probeMissing && asked.health == fsm.Alive
	if len(members) > 1 && (isListDue || isNews) && (err == nil || result == probeMissing) { // a server that refused this connection refuses the next
		if verdicts, ok := r.examineAll(ctx, s, members); ok {
			return verdicts
		}
	}
	switch {
	case result == probeMissing:
		return verdictsOn([]targetMember{asked}, fsm.Suspect, err.Error())
	case wasDown: // the other objects are taken for there until their turn comes
		return verdictsOn(members, fsm.Alive, "")
	}
	return verdictsOn([]targetMember{asked}, fsm.Alive, "")
}

// recordResult keeps what the next probes of a server depend on.
func (r *proberRun) recordResult(s *target, result probeResult, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch result {
	case probeInconclusive:
	case probeNoAnswer:
		s.silent++
		s.reason = err.Error()
	default:
		s.silent = 0
	}
	if s.down && result != probeAlive {
		now := time.Now()
		s.due = now.Add(r.pause(now.Sub(s.since)))
	}
}

// examineAll asks a server which objects it has; false if it does not tell.
func (r *proberRun) examineAll(ctx context.Context, s *target, members []targetMember) (verdicts []fsm.Verdict, ok bool) {
	ctx, cancel := context.WithTimeout(ctx, r.Timeout)
	defer cancel()
	ids, err := r.list(ctx, s.uri)
	again := listInterval
	if err != nil && !errors.Is(err, python.CommunicationError) { // it answered, and has no such method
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

// verdictsOn returns the verdicts on those members whose health the registry has otherwise.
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

// write writes verdicts until ctx ends: those that wait go into one command.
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

// apply writes one command.  When it fails nothing is lost: the next round comes to the same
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

// probeResult is what a probe says of a server.
type probeResult int

const (
	probeAlive        probeResult = iota
	probeNoAnswer                 // or something that may be chance
	probeRefused                  // nobody listens there, for certain
	probeMissing                  // it lives and does not have the object, for certain
	probeInconclusive             // this node was not able to probe
)

// classifyProbe reads the outcome of a probe.
func classifyProbe(err error) probeResult {
	switch {
	case err == nil:
		return probeAlive
	case errors.Is(err, syscall.ECONNREFUSED):
		return probeRefused
	case isLocalError(err):
		return probeInconclusive
	}
	if e, ok := errors.AsType[*net.OpError](err); ok && e.Op == "remote error" {
		return probeAlive // it does not take this node's certificate
	}
	reason, ok := refusal(err)
	switch {
	case !ok:
		return probeNoAnswer
	case strings.Contains(reason, "unknown object"):
		return probeMissing
	}
	return probeAlive // "no free workers", or a daemon that wants another handshake
}

// isLocalError reports whether an error says something of this node alone: it has no file
// descriptors or no memory left, cannot resolve any name, or has no usable certificate or secret.
func isLocalError(err error) bool {
	for _, code := range []syscall.Errno{syscall.EMFILE, syscall.ENFILE, syscall.ENOBUFS, syscall.ENOMEM} {
		if errors.Is(err, code) {
			return true
		}
	}
	if e, ok := errors.AsType[*net.DNSError](err); ok {
		return !e.IsNotFound
	}
	_, local := errors.AsType[*core.LocalError](err)
	return local
}

// refusal returns the text with which a daemon answered the CONNECT message, if it did.
func refusal(err error) (string, bool) {
	_, reason, ok := strings.Cut(err.Error(), " rejected: ")
	return reason, ok && errors.Is(err, python.CommunicationError)
}
