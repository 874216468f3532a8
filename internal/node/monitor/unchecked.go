package monitor

import (
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/node/diagnosis"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

const (
	uncheckedGrace  = 10 * time.Second // a few lookups may fail without harm
	uncheckedMemory = time.Minute      // how long a server counts after its last probe
)

// uncheckedServers has the servers that this node cannot probe, by host and port.
type uncheckedServers struct {
	mu      sync.Mutex
	servers map[string]failedProbe
}

type failedProbe struct {
	cause error
	at    time.Time
}

// CouldNotCheck records why this node could not probe a member's server.  A nil cause means that it could.
func (m *Monitor) CouldNotCheck(server python.URI, cause error) {
	_, address := server.Address()
	u := &m.unchecked
	u.mu.Lock()
	defer u.mu.Unlock()
	if cause == nil {
		delete(u.servers, address)
		return
	}
	if u.servers == nil {
		u.servers = map[string]failedProbe{}
	}
	u.servers[address] = failedProbe{cause, time.Now()}
}

func (u *uncheckedServers) current() map[string]failedProbe {
	u.mu.Lock()
	defer u.mu.Unlock()
	maps.DeleteFunc(u.servers, func(_ string, p failedProbe) bool { return time.Since(p.at) > uncheckedMemory })
	return maps.Clone(u.servers)
}

// checkUnchecked reports each group with members that count as alive only because this node cannot probe them.
func (c *checker) checkUnchecked(v *fsm.View) {
	servers := c.unchecked.current()
	if len(servers) == 0 {
		return
	}
	for g := range v.Groups("") {
		var first string
		var cause error
		count := 0
		for _, m := range g.Members {
			uri, _ := python.ParseURI(m.URI) // a URI that is invalid was never probed
			_, address := uri.Address()
			probe, isUnchecked := servers[address]
			if !isUnchecked || m.IsDead() {
				continue
			}
			if count == 0 {
				first, cause = m.URI, probe.cause
			}
			count++
		}
		if count == 0 {
			continue
		}
		who := fmt.Sprintf("The member %.200s", first)
		if count > 1 {
			who += fmt.Sprintf(" and %d more", count-1)
		}
		c.reportAfter(uncheckedGrace, 0, naming.Condition{
			Kind: diagnosis.MemberUnchecked, Object: g.Name,
			What: fmt.Sprintf("%s of %s cannot be checked, and may be dead: %.300v", who, g.Name, cause),
			Do:   `Fix that error on the leader's machine, or in DNS.  If a member is dead, remove it with "pyro-cluster ns leave GROUP MEMBER"`,
		})
	}
}
