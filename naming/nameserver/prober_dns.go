package nameserver

import (
	"context"
	"net/netip"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/evidence"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/tcpdial"
)

// This file keeps the health checks working while DNS fails.  Such a failure may be this node's own,
// or it may concern only the name of a dead server, as it does for a stopped container under Docker.
// The error does not tell which, so the prober asks the address at which the server last answered.

// probeOutcome is what one probe has found.
type probeOutcome struct {
	answer  confirmation
	result  probeResult
	err     error
	address netip.AddrPort // the address of its new connection; invalid if it made none
	via     netip.AddrPort // the address that it used in place of the host name; usually invalid
	isLate  bool           // this process was paused, and may have missed the answer
}

// probeServer probes a server by its name, and then at its last address if DNS has failed.  That address
// cannot revive a server that is down, because another server may have got it since.
func (r *proberRun) probeServer(ctx context.Context, s *target, uri python.URI, objects []string) probeOutcome {
	r.mu.Lock()
	last, isDown := s.address, s.down
	r.mu.Unlock()

	o := r.probeVia(ctx, netip.AddrPort{}, uri, objects)
	if evidence.Of(o.err) == evidence.Unresolved && last.IsValid() && !isDown {
		return r.probeVia(ctx, last, uri, objects)
	}
	return o
}

// probeVia makes one probe.  It resolves the host name unless the address is valid.
func (r *proberRun) probeVia(ctx context.Context, address netip.AddrPort, uri python.URI, objects []string) probeOutcome {
	began := time.Now()
	dials := tcpdial.NewRecorder(r.Proxy.Dial)
	ctx, cancel := context.WithTimeout(ctx, r.Timeout)
	defer cancel()
	answer, err := r.probe(withDialer(tcpdial.WithAddress(ctx, address), dials.Dial), uri, objects)

	// A proxy reports a lookup that outlasts the deadline like any other timeout.
	if classifyProbe(err) == probeNoAnswer && evidence.Of(dials.Err()) == evidence.Unresolved {
		err = dials.Err()
	}
	o := probeOutcome{answer: answer, result: classifyProbe(err), err: err, address: dials.Address(), via: address}
	if o.result == probeNoAnswer && time.Since(began) > r.Timeout+r.Timeout/10 {
		o.result, o.isLate = probeInconclusive, true
	}
	return o
}

// rememberAddress records where a server has answered.  The caller holds the lock.
func (s *target) rememberAddress(o probeOutcome) {
	hasAnswered := o.result == probeAlive || o.result == probeMissing
	if !hasAnswered {
		return
	}
	s.hasAnswered = true
	if o.address.IsValid() {
		s.address = o.address
	}
}

// judgeUnchecked returns the verdicts after a probe that this node could not make.
//
// If the server has never answered, its address may simply be wrong.  The members that have joined
// under this leader are then suspected, so that a deployment stops at its first server.  The older
// members keep their state, since an earlier leader may have reached them.
func (r *proberRun) judgeUnchecked(s *target, members []targetMember, err error) []fsm.Verdict {
	mayBeWrongAddress := evidence.Of(err) == evidence.Unresolved || tcpdial.LacksSourceAddress(err)
	r.mu.Lock()
	defer r.mu.Unlock()
	if s.hasAnswered || !mayBeWrongAddress {
		return nil
	}
	s.unreached++
	if s.unreached < probesToDown {
		return nil
	}
	isInherited := func(m targetMember) bool { return m.joined <= r.inherited }
	return verdictsOn(slices.DeleteFunc(slices.Clone(members), isInherited), fsm.Suspect, err.Error())
}

// lastJoinBefore returns the revision of the latest join among the members that have not changed since a time.
func lastJoinBefore(v *fsm.View, t time.Time) (revision uint64) {
	for g := range v.Groups("") {
		for _, m := range g.Members {
			if m.Since <= t.UnixNano() {
				revision = max(revision, m.Joined)
			}
		}
	}
	return revision
}
