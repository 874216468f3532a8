package console

import (
	"net/http"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/claimant"
)

// locksPage lists the held locks and elections.
type locksPage struct {
	list[lockRow]
	Count int
}

// lockRow omits the id of the lease, with which a reader could revoke it.
type lockRow struct {
	Name, Value     string
	Process, Client string
	Since           time.Time
	Token           uint64 // fencing token
	TTL             time.Duration
	Waiting         int
}

func (p *Page) showLocks(w http.ResponseWriter, r *http.Request) {
	n := p.current()
	allowed, err := p.allowed(r.Context(), "lock")
	if n == nil || err != nil {
		p.refuseAsStarting(w, r)
		return
	}
	v, x := n.LocalView(), &locksPage{list: newList[lockRow](r)}
	for l := range v.Locks("") {
		if !x.matches(l.Name) || !allowed(l.Name) {
			continue
		}
		holder := l.Holder()
		lease, _ := v.Lease(holder.Lease) // a claim ends with its lease
		client, process := claimant.Split(holder.Actor)
		x.Count++
		x.add(l.Name, lockRow{
			Name: l.Name, Value: holder.Value, Process: process, Client: client, Since: time.Unix(0, holder.Since),
			Token: holder.Fence, TTL: lease.TTL, Waiting: len(l.Claims) - 1,
		})
	}
	f := p.frame(r, "Locks", "locks")
	f.Page, f.Refresh = x, namesRefresh
	p.show(w, http.StatusOK, "locks.html", f)
}
