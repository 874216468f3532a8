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

// certificateMemory is how long the certificate of a server counts after the last probe that saw it.
const certificateMemory = time.Minute

// expiringServers has the servers whose certificates expire soon, by host and port.
type expiringServers struct {
	mu      sync.Mutex
	servers map[string]seenCertificate
}

type seenCertificate struct{ expires, seen time.Time }

// SawCertificate records the expiry of the certificate that a member's server has presented to a
// probe.
func (m *Monitor) SawCertificate(member python.URI, expires time.Time) {
	_, address := member.Address()
	e := &m.expiring
	e.mu.Lock()
	defer e.mu.Unlock()
	if time.Until(expires) >= diagnosis.CertificateWarning {
		delete(e.servers, address)
		return
	}
	if e.servers == nil {
		e.servers = map[string]seenCertificate{}
	}
	e.servers[address] = seenCertificate{expires, time.Now()}
}

func (e *expiringServers) current() map[string]seenCertificate {
	e.mu.Lock()
	defer e.mu.Unlock()
	maps.DeleteFunc(e.servers, func(_ string, c seenCertificate) bool { return time.Since(c.seen) > certificateMemory })
	return maps.Clone(e.servers)
}

// checkMemberCertificates adds a note for each group about the certificate that expires first.  The
// members' certificates were usually issued together, so all members would be marked dead at once.
// The note becomes a problem when that certificate has expired.
func (c *checker) checkMemberCertificates(v *fsm.View) {
	servers := c.expiring.current()
	if len(servers) == 0 {
		return
	}
	for g := range v.Groups("") {
		var first string
		var expires time.Time
		expiring, expired := 0, 0
		for _, m := range g.Members {
			uri, _ := python.ParseURI(m.URI) // a URI that is invalid was never probed
			_, address := uri.Address()
			certificate, ok := servers[address]
			if !ok {
				continue
			}
			expiring++
			if time.Now().After(certificate.expires) {
				expired++
			}
			if first == "" || certificate.expires.Before(expires) {
				first, expires = m.URI, certificate.expires
			}
		}
		if expired > 0 {
			c.reportExpired(&g, first, expired)
			continue
		}
		if expiring == 0 {
			continue
		}
		what := fmt.Sprintf("The certificate of the member %.200s of %s expires in %s", first, g.Name, diagnosis.TimeLeft(time.Until(expires)))
		if expiring > 1 {
			what += fmt.Sprintf(", and %d more of its members follow", expiring-1)
		}
		c.report(naming.Condition{
			Kind: diagnosis.MemberCertificateExpiring, Object: g.Name, Warning: true, What: what,
			Do: "Renew it, or no client can connect to the member from then on",
		})
	}
}

// reportExpired reports the members of a group whose certificates have expired, and names the first.
func (c *checker) reportExpired(g *fsm.Group, first string, expired int) {
	what := fmt.Sprintf("The certificate of the member %.200s of %s has expired", first, g.Name)
	if expired > 1 {
		what += fmt.Sprintf(", as have those of %d more of its members", expired-1)
	}
	isOutage := expired == len(g.Members)
	if isOutage {
		c.blame(g.Name, []string{diagnosis.GroupDown, diagnosis.ReplicatedDown}, diagnosis.MemberCertificateExpired)
	}
	c.report(naming.Condition{
		Kind: diagnosis.MemberCertificateExpired, Object: g.Name, Outage: isOutage, What: what,
		Do: "Renew it.  Until then no client can connect to the member",
	})
}
