package loadtest

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/ledger"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/report"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/servant"
)

// markTimeout limits how long a new member that hangs can delay a fault.
const markTimeout = time.Second

// remoteLedgers are the ledgers of external test servers.
//
// Neither a member's id nor its address identifies its ledger: a restarted server may change both, and
// keep the file.  So each member gets one call whose id is a mark, which it writes to its ledger like
// any other.  The marks in a ledger then name the members that have used it.  This needs no support
// from the servers.
type remoteLedgers struct {
	run  uint64 // the run id in marks, which differs from the run id in calls
	open func(python.URI) core.Caller

	mu sync.Mutex // protects what follows
	// members is in order of discovery.  A member's mark contains its index.
	members []ledgerMember
}

type ledgerMember struct {
	id     string
	uri    python.URI
	marked bool // true if the member has acknowledged its mark
}

// meet marks the ledgers of the members that are new.
func (l *remoteLedgers) meet(ctx context.Context, members []failover.Member) {
	ctx, cancel := context.WithTimeout(ctx, markTimeout)
	defer cancel()
	var marks sync.WaitGroup
	defer marks.Wait()
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, m := range members {
		if !slices.ContainsFunc(l.members, func(known ledgerMember) bool { return known.id == m.ID && known.uri == m.URI }) {
			index := len(l.members)
			l.members = append(l.members, ledgerMember{id: m.ID, uri: m.URI})
			marks.Go(func() { l.mark(ctx, m.URI, index) })
		}
	}
}

func (l *remoteLedgers) mark(ctx context.Context, uri python.URI, index int) {
	p := l.open(uri)
	defer p.Close()
	err := p.Call(core.WithCorrelationID(ctx, ledger.NewID(l.run, uint32(index), 0)), workEcho, nil, "")
	l.mu.Lock()
	defer l.mu.Unlock()
	l.members[index].marked = err == nil // without a mark its address has to identify the ledger
}

// checkKnown returns an error for each server that has answered calls, but was no member whenever the run
// looked.  Nobody has read their ledgers.  unread counts their answers after the warm-up.
func (l *remoteLedgers) checkKnown(called []report.Member) (unread int64, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	var errs []error
	for _, server := range called {
		isKnown := slices.ContainsFunc(l.members, func(m ledgerMember) bool { return m.uri.Location() == server.Address })
		if server.Good > 0 && !isKnown {
			errs = append(errs, fmt.Errorf("%s has joined and left during the run", server.Address))
			unread += server.Good
		}
	}
	return unread, errors.Join(errs...)
}

// read yields the ids in all ledgers, each of which it reads once.  It ends with an error if the ledger
// of a member is missing or incomplete.  No call of meet may be running.
func (l *remoteLedgers) read(ctx context.Context) iter.Seq2[ledger.ID, error] {
	return func(yield func(ledger.ID, error) bool) {
		found := map[uint32]bool{} // marks in the ledgers so far
		missing := make([]error, len(l.members))
		var torn []error
		tried := map[python.URI]error{}
		for i, m := range slices.Backward(l.members) { // newest first, since those members still run
			if found[uint32(i)] {
				continue
			}
			if err, ok := tried[m.uri]; ok {
				missing[i] = err
				if err == nil && m.marked {
					missing[i] = errors.New("its successor has another ledger: restart a server with the same --ledger")
				}
				continue
			}
			begun := false
			for id, err := range l.readOne(ctx, m.uri, found) {
				switch {
				case err != nil && begun:
					torn = append(torn, fmt.Errorf("%s: %w", m.uri, err))
				case err != nil:
					missing[i] = err
				case !yield(id, nil):
					return
				}
				begun = true
			}
			tried[m.uri] = missing[i]
		}
		errs := torn
		for i, err := range missing {
			if err != nil && !found[uint32(i)] {
				errs = append(errs, fmt.Errorf("%s: %w", l.members[i].uri, err))
			}
		}
		if err := errors.Join(errs...); err != nil {
			yield(ledger.ID{}, err)
		}
	}
}

// readOne yields the ledger at an address, and adds its marks to found.  It stops at a mark that
// was found before: that ledger has been read through another address.
func (l *remoteLedgers) readOne(ctx context.Context, uri python.URI, found map[uint32]bool) iter.Seq2[ledger.ID, error] {
	return func(yield func(ledger.ID, error) bool) {
		p := l.open(uri)
		defer p.Close()
		before := maps.Clone(found)
		for id, err := range servant.ReadLedger(ctx, p) {
			if err == nil && id.Run() == l.run {
				if before[id.Caller()] {
					return
				}
				found[id.Caller()] = true
			}
			if !yield(id, err) {
				return
			}
		}
	}
}
