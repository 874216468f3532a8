package conductor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/sockerr"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/backoff"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

const (
	// failoverGrace is how long the engine waits for the member that it prefers as the primary,
	// while another one is ready.
	failoverGrace = time.Second
	// Standbys are refreshed with the latest state one at a time, at intervals of refreshPause, or
	// of refreshShare times the duration of the last resync.  Failover does not depend on it.  It
	// shows early whether they are alive and accept the state.
	refreshPause = time.Second
	refreshShare = 20
	// slowResync is how long a resync may take before the member is reported, unless the last one
	// was slow too.
	slowResync = 3 * time.Second
)

// primaryMember is a member in primary mode, whether it is the primary or not.  Its goroutine owns the
// connection.
type primaryMember struct {
	endpoint
	engine *primary
	ctx    context.Context
	cancel context.CancelFunc
	gone   chan struct{} // closed when run has returned

	// primary.mu guards the rest.
	link     *memberLink   // nil unless connected
	version  uint64        // [primary].version at its last resync on this connection; else 0
	synced   time.Time     // when that resync began
	syncTook time.Duration // duration of the last resync that succeeded
	settle   time.Duration // time that an orphaned request gets to finish before a resync
	inSync   bool          // the member has accepted a committed state on this connection, and has not hung since
	syncing  bool
	refresh  bool // the member is due to get the latest state
	inUse    bool // the member has, or may soon get, requests that change its state
	leaving  bool
	failed   bool // the last connection or resync has failed, so no election waits for the member
	lastErr  error
	lag      standbyLag
	since    time.Time         // when inSync changed, or the member stopped lagging
	notes    []string          // the notes that the member last reported
	grants   map[string]string // maps each topic that the member may publish to, to the identity it uses

	needsCommit bool // its next batch is committed even if it has only reads; see [resyncReport]
}

// memberLink is one connection to a member.  A resync is valid only for its connection: the server
// may have restarted, and in session mode each connection has its own instance.
type memberLink struct {
	*memberConn
	tasks chan func() error // run by the member's goroutine; an error ends the connection
}

func (l *memberLink) hasEnded() bool {
	select {
	case <-l.ended:
		return true
	default:
		return false
	}
}

func newPrimaryMember(p *primary, e endpoint) *primaryMember {
	m := &primaryMember{endpoint: e, engine: p, gone: make(chan struct{}), settle: settleTime, lastErr: errNotConnected, since: time.Now()}
	m.grants = make(map[string]string)
	m.ctx, m.cancel = context.WithCancel(p.ctx)
	return m
}

// run keeps the member connected until it leaves or the engine stops.
func (m *primaryMember) run() {
	defer close(m.gone)
	defer m.cancel()
	p := m.engine
	// Wait until any earlier member with this URI is dismissed.  A server that has lost its lease
	// during a call joins again, perhaps before that call is committed.
	p.await(m.ctx, func() bool {
		return !slices.ContainsFunc(p.leavers, func(old *primaryMember) bool { return old.uri == m.uri })
	})
	for retry := backoff.New(retryDelay, maxRetryDelay); ; {
		l, err := p.fence.dialOffering(m.ctx, m.endpoint, p.term, p.offers())
		abandoned := false
		if err == nil {
			err = m.serve(&memberLink{memberConn: l, tasks: make(chan func() error)})
			l.close()
			request, _ := l.running()
			abandoned = request != nil && err != errClosedByCall
		}
		if wasInSync := m.disconnected(err, abandoned); wasInSync && m.ctx.Err() == nil {
			retry.Reset()
			p.log.Warn("conductor: member lost", "object", p.object, "member", m.uri.String(), "error", err)
		}
		if !retry.Wait(m.ctx) {
			return
		}
	}
}

// offers returns the capabilities that the engine offers to a pc.serve server in the handshake.
func (p *primary) offers() map[string]any {
	// Only primary mode can let the server accept calls in its own encoding.  Active mode replays
	// calls, and an older member could not decode them.
	offers := map[string]any{"packed": true}
	// A batch of reads has no commit, and so cannot publish.  The server therefore needs to know the
	// methods that only the definition declares read-only.
	offers["outbox"] = append([]string{}, p.definition.Read...)
	offers["commits_reads"] = true // see [resyncReport]
	// No caller gets a reply before its batch has ended, so the server may send them all at once.  In
	// active mode that would delay callers, and blame the wrong call for a crash.
	offers["held_replies"] = true
	return offers
}

// disconnected records why the member has no connection, and whether a request was orphaned.
func (m *primaryMember) disconnected(err error, abandoned bool) (wasInSync bool) {
	p := m.engine
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case abandoned:
		p.orphans[m.uri.String()] = time.Now()
	case sockerr.IsRefused(err): // the process has gone, and its calls with it
		delete(p.orphans, m.uri.String())
	}
	wasInSync = m.inSync
	m.link, m.version, m.syncing = nil, 0, false
	m.failLocked(err)
	m.failed = err != errClosedByCall // the server is healthy, and stays the primary
	return wasInSync
}

func (m *primaryMember) failLocked(err error) {
	if m.inSync {
		m.since = time.Now()
	}
	m.inSync, m.failed, m.lastErr = false, true, err
	m.engine.notifyLocked()
}

// serve resyncs the member whenever it needs that, and runs the batches while it is the primary.
func (m *primaryMember) serve(link *memberLink) error {
	p := m.engine
	for {
		p.mu.Lock()
		m.link = link
		changed := p.changed.Channel()
		needsState := m != p.current && !m.leaving && !p.isHaltedLocked() && m.version != p.version && (p.current == nil || !m.inSync || m.refresh)
		var unsettled time.Duration
		if since, ok := m.orphanLocked(); ok {
			unsettled = m.settle - time.Since(since)
		}
		m.syncing = needsState && unsettled <= 0
		resync := m.syncing
		m.inUse = m.inUse || resync
		p.mu.Unlock()

		var settled <-chan time.Time
		switch {
		case resync:
			if err := m.resync(link); err != nil {
				return err
			}
			continue
		case needsState:
			settled = time.After(unsettled)
		}
		select {
		case task := <-link.tasks:
			if err := task(); err != nil {
				return err
			}
		case <-changed:
		case <-settled:
		case <-link.ended:
			return link.err
		}
	}
}

// resync sets the member to the committed state.
func (m *primaryMember) resync(link *memberLink) error {
	p := m.engine
	if err := p.recordUse(); err != nil {
		return err
	}
	p.mu.Lock()
	state, version, began := p.history.state, p.version, time.Now()
	m.lag.afterResync = backlog{}
	orphaned := p.orphans[m.uri.String()]
	p.mu.Unlock()
	report, err := state.giveTo(m.ctx, link.memberConn, p.definition.Set)
	if errors.Is(err, errChainPurged) && p.isReplaced(state) { // serve tries again with the new one
		return nil
	} else if err != nil {
		return err
	}
	p.mu.Lock()
	if p.current == nil {
		p.sizes = report.sizes
	}
	m.notes, m.needsCommit = report.notes, report.needsCommit
	m.reduceLagLocked()
	if !m.inSync {
		m.since = time.Now()
	}
	m.inSync, m.failed, m.lastErr = true, false, nil
	m.syncing, m.inUse = false, false
	m.synced, m.syncTook = began, time.Since(began)
	if p.orphans[m.uri.String()].Equal(orphaned) { // otherwise a late request was reported meanwhile
		m.version, m.refresh = version, false
	}
	if m.version != p.version {
		signal(p.stale)
	}
	p.notifyLocked()
	p.mu.Unlock()
	if err := p.recordUse(); err != nil { // the log then names one member too many, which is safe
		p.report(err)
	}
	return nil
}

// orphanLocked reports whether the member may still be running an orphaned request: one of an
// earlier leader, or of a broken connection.  A stock server gives no sign when an orphan ends.
func (m *primaryMember) orphanLocked() (since time.Time, ok bool) {
	since, ok = m.engine.orphans[m.uri.String()]
	return since, ok && !m.kind().isFenced() && time.Since(since) < maxSettle
}

// usedLocked returns the content of a [recordUsed].  A member with a token refuses deposed leaders
// itself, so it is not listed for being in use.  It is listed if it has an orphaned request, but
// [primaryMember.orphanLocked] ignores that.
func (p *primary) usedLocked() []string {
	maps.DeleteFunc(p.orphans, func(_ string, since time.Time) bool { return time.Since(since) >= maxSettle })
	used := slices.SortedFunc(maps.Keys(p.orphans), func(a, b string) int { return cmp.Or(p.orphans[a].Compare(p.orphans[b]), cmp.Compare(a, b)) })
	add := func(m *primaryMember) {
		if uri := m.uri.String(); !m.kind().isFenced() {
			used = append(slices.DeleteFunc(used, func(other string) bool { return other == uri }), uri)
		}
	}
	for _, m := range p.members {
		if m.inUse {
			add(m)
		}
	}
	if p.current != nil {
		add(p.current)
	}
	return used
}

func (p *primary) anyLocked(is func(*primaryMember) bool) bool {
	return slices.ContainsFunc(p.members, is)
}

// elect waits for a member that has the committed state, and makes it the primary.  It returns nil
// when the engine stops.
func (p *primary) elect() *primaryMember {
	grace := time.NewTimer(failoverGrace)
	defer grace.Stop()
	for inGrace := true; p.ctx.Err() == nil; {
		p.mu.Lock()
		m, changed := p.chooseLocked(inGrace), p.changed.Channel()
		if m != nil {
			p.current, p.outdated, m.inUse = m, false, true
			p.meta = m.link.conn.Metadata()
			p.notifyLocked()
		}
		p.mu.Unlock()
		if m == nil {
			select {
			case <-changed:
			case <-grace.C:
				inGrace = false
			case <-p.ctx.Done():
			}
			continue
		}
		if err := p.recordUse(); err != nil {
			p.report(err)
			p.stepDown(m)
			deadline.Sleep(p.ctx, maxRetryDelay)
			continue
		}
		if m != p.lastPrimary {
			p.log.Info("conductor: new primary", "object", p.object, "member", m.uri.String())
		}
		return m
	}
	return nil
}

// chooseLocked returns the best member that is ready to be the primary, or nil.  If inGrace is set,
// it also returns nil while a better one is getting ready.
//
// Members that may run an orphan come last, least recently used first.  Among the others the
// previous primary comes first, so that a rollback does not move the calls.
func (p *primary) chooseLocked(inGrace bool) *primaryMember {
	rank := func(m *primaryMember) int64 {
		if since, ok := m.orphanLocked(); ok {
			return since.UnixNano()
		}
		if m == p.lastPrimary {
			return -1
		}
		return 0
	}
	var best *primaryMember
	for _, m := range p.members {
		ready := m.inSync && !m.syncing && !m.leaving && m.version == p.version && !m.link.hasEnded()
		if ready && (best == nil || rank(m) < rank(best)) {
			best = m
		}
	}
	if best == nil || p.isHaltedLocked() {
		return nil
	}
	isBetter := func(m *primaryMember) bool { return !m.failed && !m.leaving && rank(m) < rank(best) }
	if inGrace && p.anyLocked(isBetter) {
		return nil
	}
	return best
}

// stepDown demotes m.  All members are resynced, which rolls back whatever m has not committed.
func (p *primary) stepDown(m *primaryMember) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.current, p.lastPrimary, p.vacantSince = nil, m, time.Now()
	if since, ok := m.orphanLocked(); ok && since.Add(m.settle).After(p.vacantSince) {
		p.vacantSince = since.Add(m.settle)
	}
	p.version++
	p.notifyLocked()
}

// evictHung takes a hung primary out of service if another member can take over, and reports
// whether it did.
func (p *primary) evictHung(m *primaryMember, lastCheck error) bool {
	p.mu.Lock()
	ok := p.anyLocked(func(other *primaryMember) bool {
		return other != m && other.statusLocked().canTakeOver() && !other.leaving
	})
	if ok {
		m.failLocked(errHung)
	}
	p.mu.Unlock()
	if ok {
		p.log.Warn("conductor: member lost", "object", p.object, "member", m.uri.String(), "error", errHung, "check", lastCheck)
	}
	return ok
}

// mayHaveOverlapped reports whether a batch must run again because an orphaned request may have
// changed the member's state after its resync.  The duration of the batch estimates that of the
// orphan, which is usually the same call.  If the wait before the resync was shorter than twice
// that, the next resync waits longer.
func (p *primary) mayHaveOverlapped(m *primaryMember, took time.Duration) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	since, ok := m.orphanLocked()
	if !ok || m.synced.Sub(since) >= 2*took {
		return false
	}
	m.settle = min(3*took, maxSettle)
	return true
}

// refreshStandbys keeps the standbys near the committed state until the engine stops.  It resyncs
// one at a time, so that a new leader finds a member that this leader was not using.  The standbys
// of an object with tables need only deltas, and follow closely.
func (p *primary) refreshStandbys() {
	for pause := refreshPause; ; {
		select {
		case <-p.stale:
		case <-p.ctx.Done():
			return
		}
		if !deadline.Sleep(p.ctx, followPause) {
			return
		}
		p.mu.Lock()
		hasTables := p.history.state.hasTables()
		p.mu.Unlock()
		if !hasTables && !deadline.Sleep(p.ctx, pause-followPause) {
			return
		}
		p.mu.Lock()
		due := slices.DeleteFunc(slices.Clone(p.members), func(m *primaryMember) bool {
			return m == p.current || !m.inSync || m.syncing || m.version == p.version
		})
		if len(due) > 0 && !p.sealed {
			if !hasTables {
				due = []*primaryMember{slices.MinFunc(due, func(a, b *primaryMember) int { return cmp.Compare(a.version, b.version) })}
				pause = max(refreshPause, refreshShare*due[0].syncTook)
			}
			for _, m := range due {
				m.refresh = true
			}
			p.notifyLocked()
			signal(p.stale)
		}
		p.mu.Unlock()
	}
}

func (p *primary) setMembers(_ context.Context, endpoints []endpoint) {
	p.mu.Lock()
	var members, leaving []*primaryMember
	for _, e := range endpoints {
		if i := slices.IndexFunc(p.members, func(m *primaryMember) bool { return m.endpoint == e }); i >= 0 {
			members = append(members, p.members[i])
			continue
		}
		m := newPrimaryMember(p, e)
		members = append(members, m)
		if p.started && !p.stopped {
			p.wg.Go(m.run)
		}
	}
	for _, m := range p.members {
		if !slices.Contains(members, m) {
			m.leaving = true
			leaving = append(leaving, m)
		}
	}
	p.members = members
	running := p.started && !p.stopped
	for _, m := range leaving {
		if !running {
			m.cancel()
			continue
		}
		p.leavers = append(p.leavers, m)
		p.wg.Go(m.dismiss)
	}
	p.notifyLocked()
	p.mu.Unlock()
}

// dismiss disconnects a member that has left.  A primary first finishes its batch, for as long as it
// passes its health checks: the server decides how long it drains.
func (m *primaryMember) dismiss() {
	p := m.engine
	p.await(p.ctx, func() bool { return p.current != m })
	grace, cancel := context.WithTimeout(p.ctx, failoverGrace)
	defer cancel()
	p.await(grace, func() bool { return !m.syncing })
	m.cancel()
	<-m.gone
	p.mu.Lock()
	defer p.mu.Unlock()
	p.leavers = slices.DeleteFunc(p.leavers, func(other *primaryMember) bool { return other == m })
	p.notifyLocked()
}

func (p *primary) awaitLeavers(ctx context.Context) error {
	if err := p.await(ctx, func() bool { return len(p.leavers) == 0 }); p.ctx.Err() == nil {
		return err
	}
	return nil
}

func (m *primaryMember) statusLocked() MemberStatus {
	s := MemberStatus{URI: m.uri.String(), InStep: m.inSync, Since: m.since, Trouble: textOf(m.lastErr), Primary: m == m.engine.current}
	s.Behind = m.lag.now.calls
	if m.syncing {
		s.Loading = m.lastErr == errNotConnected
		if request, age := m.link.running(); age > m.slowResyncLocked() {
			s.InStep, s.Since, s.Trouble = false, time.Now().Add(-age), request.Method()+" does not return"
			s.Loading = true
			s.Lagging = m.inSync && s.Behind > 0
			if request.Method() == joinedSet { // the name of this internal method would mean nothing to users
				s.Trouble = "still loading the state, which takes long if it is large or its classes have changed"
			}
		}
	}
	if since, ok := m.laggingLocked(); ok {
		s.InStep, s.Lagging, s.Since = false, true, since
		age := time.Since(m.lag.now.oldest).Round(time.Second)
		s.Trouble = cmp.Or(s.Trouble, fmt.Sprintf("it lacks the changes of the last %v", age))
	}
	return s
}

// slowResyncLocked returns how long a request of a resync may run before the member counts as hung.
func (m *primaryMember) slowResyncLocked() time.Duration { return max(slowResync, 4*m.syncTook) }
