package loadtest

import (
	"context"
	"errors"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/ledger"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/report"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// evaluate checks the callers' outcomes against the ledgers, and evaluates the SLO.
func (r *run) evaluate(ctx context.Context, rep *report.Report) {
	r.removeNames(ctx)
	if r.journal != nil || r.counter != nil {
		r.stage("reading the ledgers")
		rep.Ledger = r.evaluateLedger(ctx, rep)
		r.checkGuarantees(rep.Ledger)
	}
	if err := r.removeTopic(ctx); err != nil {
		r.problem(false, "%v", err)
	}
	if r.testbed != nil {
		r.warnOfIdleCanaries(ctx, rep)
		r.stopPrograms(ctx)
		if err := r.testbed.stopNodes(); err != nil {
			r.problem(true, "a node did not shut down gracefully: %v", err)
		}
	}
	rep.Problems = append(rep.Problems, r.problems...)
	rep.Warnings = append(rep.Warnings, r.warnings...)
	rep.CutShort = r.isCutShort
	rep.Conclude(r.cfg.slo, r.overloaded && !rep.Generator.Kept, r.fatal || r.isUnanswered)
	addWarnings(rep)
}

// checkGuarantees fails a run whose ledger shows a violation of the contract.  A condition of the
// SLO on a count replaces the check of that count.
func (r *run) checkGuarantees(l *report.Ledger) {
	mayRepeat := r.counter == nil && (r.cfg.Contract == contractIdempotent || r.cfg.Contract == contractReadOnly)
	for _, count := range []struct {
		name, text string
		calls      int64
		excused    bool
	}{
		{"twice", "ran more than once", l.Twice, mayRepeat},
		{"lost", "were acknowledged and never ran", l.Lost, !l.Complete},
		{"phantom", "were reported as not executed, and ran", l.Phantom, false},
	} {
		limited := slices.ContainsFunc(r.cfg.slo, func(c report.Condition) bool { return c.Figure() == count.name })
		if count.calls > 0 && !count.excused && !limited {
			r.problem(true, "%d of %d calls %s (%s)", count.calls, l.Calls, count.text, count.name)
		}
	}
}

// evaluateLedger returns the ledger's verdict.  For a topic it also sets rep.Delivery.
func (r *run) evaluateLedger(ctx context.Context, rep *report.Report) *report.Ledger {
	if r.topic != nil {
		received, delivery := r.topic.Drain(context.WithoutCancel(ctx))
		rep.Delivery = delivery
		verdict, err := r.journal.Judge(received)
		// This fails the run regardless of the SLO, since the delivery latency omits the missing
		// events.
		if err != nil {
			r.problem(true, "delivery is incomplete: %v", err)
		}
		return &report.Ledger{Verdict: verdict, Complete: err == nil}
	}
	if r.counter != nil {
		return r.evaluateCounter(context.WithoutCancel(ctx))
	}
	if r.testbed != nil {
		// Stop the servers first.  Calls that are still running, such as one-way calls, would
		// otherwise be missing from the ledgers.
		r.stopServers()
		verdict, err := r.journal.Judge(r.testbed.ledgers()...)
		return r.ledger(verdict, err)
	}
	// Discover members that joined during the run, since they have ledgers too.  If the lookup
	// fails, only the known members are read.
	_, _ = r.target.members(ctx)
	verdict, err := r.journal.Judge(r.target.ledgers.read(context.WithoutCancel(ctx)))
	if verdict.Lost > 0 && !r.cfg.ViaRouter { // through the router, the report lists the nodes as members
		err = errors.Join(err, r.excuseLost(verdict.Lost, rep.Members))
	}
	return r.ledger(verdict, err)
}

// excuseLost returns an error, which makes the ledger incomplete, if all lost calls may be in ledgers
// that nobody has read.  If more calls are lost than those servers have answered, the loss is real.
func (r *run) excuseLost(lost int64, called []report.Member) error {
	unread, unknown := r.target.ledgers.checkKnown(called)
	if lost <= unread {
		return unknown
	}
	if unknown != nil {
		r.problem(false, "some of the lost calls may be in ledgers that were not read: %v", unknown)
	}
	return nil
}

func (r *run) evaluateCounter(ctx context.Context) *report.Ledger {
	verdict := r.ledger(r.counter.Judge(ctx))
	if r.testbed != nil {
		r.stopServers()
	} else if err := r.counter.Forget(ctx); err != nil {
		r.problem(false, "this run's ledger could not be removed from the counter's state: %v", err)
	}
	return verdict
}

func (r *run) stopServers() {
	if err := r.testbed.stopServers(); err != nil {
		r.problem(true, "an object server did not shut down gracefully: %v", err)
	}
}

func (r *run) ledger(v ledger.Verdict, err error) *report.Ledger {
	if err != nil {
		_, needed := r.cfg.slo.NeedsLedger()
		r.problem(needed, "a ledger could not be read, so lost may be too high and twice too low: %v", err)
	}
	return &report.Ledger{Verdict: v, Complete: err == nil}
}

// removeNames removes the names that the workload register has left in the name server.
func (r *run) removeNames(ctx context.Context) {
	for _, w := range r.cfg.works {
		if w.Kind != workRegister {
			continue
		}
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), r.cfg.Timeout)
		defer cancel()
		if _, err := r.target.names.RemoveAll(ctx, naming.Query{Prefix: namePrefix(r.id)}); err != nil {
			r.problem(false, "the names %s* could not be removed: %v", namePrefix(r.id), err)
		}
	}
}
