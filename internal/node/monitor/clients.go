package monitor

import (
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/auth"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/servedcall"
	"github.com/pyro-cluster/pyro-cluster/internal/node/diagnosis"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

const (
	// allNames is the Object of a condition that names a client.  The ACL shows such a condition,
	// like the list of clients, only to callers who may look up all names.
	allNames = "*"

	// clientMemory is how long a certificate counts after its last connection.  It covers a daily job.
	clientMemory = 25 * time.Hour
	maxClients   = 10_000 // limit on remembered client names
)

// Clients is a daemon's observer that remembers the certificates of its clients, and its refusals.
type Clients struct {
	// TLSRefused is called for each client whose certificate or TLS settings were refused.  It may be nil.
	TLSRefused func(peer net.Addr, fault string)

	core.Observer
	refusals refusals

	mu     sync.Mutex                    // guards what follows
	byName map[string]*clientCertificate // each client's certificate in its latest handshake with any node
	unsent map[string]time.Time          // expiries seen here and not yet shared, by client name
}

type clientCertificate struct {
	expires     time.Time
	used        time.Time // when a connection of that name last began or ended
	connections int       // number of open connections at this node
}

// ObserveConn implements core.Observer.
func (c *Clients) ObserveConn(e core.ConnEvent) {
	if e == core.ConnRefused {
		c.refusals.addLimit()
	}
	c.Observer.ObserveConn(e)
}

var _ servedcall.HandshakeObserver = (*Clients)(nil)

// ObserveRefusal implements [servedcall.HandshakeObserver].
func (c *Clients) ObserveRefusal(peer net.Addr, err error) {
	c.refusals.addHandshake(err)
	_, hasPassedTLS := errors.AsType[*auth.Denied](err)
	fault := reasonOf(err).fault
	if c.TLSRefused != nil && !hasPassedTLS && fault != "" {
		c.TLSRefused(peer, fault)
	}
}

// ObserveCertificate implements [servedcall.HandshakeObserver].
func (c *Clients) ObserveCertificate(certificate *x509.Certificate) (closed func()) {
	name := fmt.Sprintf("%.64s", auth.NameOf(certificate))
	c.mu.Lock()
	defer c.mu.Unlock()
	known := c.seeLocked(name, certificate.NotAfter)
	if known == nil {
		return func() {}
	}
	c.unsent[name] = certificate.NotAfter
	known.connections++
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		known.used = time.Now()
		known.connections--
	}
}

// seeLocked records a handshake.  It returns nil if there is no room for another name.
func (c *Clients) seeLocked(name string, expires time.Time) *clientCertificate {
	if c.byName == nil {
		c.byName, c.unsent = map[string]*clientCertificate{}, map[string]time.Time{}
	}
	if c.byName[name] == nil {
		if len(c.byName) >= maxClients {
			return nil
		}
		c.byName[name] = new(clientCertificate)
	}
	known := c.byName[name]
	known.expires, known.used = expires, time.Now()
	return known
}

// Sighting is a certificate seen in a handshake.  The nodes share their sightings, because a client
// may present its old certificate to one node and the renewed certificate to another.
type Sighting struct {
	Name    string
	Expires time.Time
}

// TakeUnsent returns the sightings of this node since it was last called.
func (c *Clients) TakeUnsent() (all []Sighting) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for name, expires := range c.unsent {
		all = append(all, Sighting{name, expires})
	}
	clear(c.unsent)
	return all
}

// Add records the sighting of another node.
func (c *Clients) Add(s Sighting) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.seeLocked(s.Name, s.Expires)
}

// conditions returns the refusals of the named node, and the certificates that expire soon.  All
// nodes word a certificate's note alike, so the status shows it only once.
func (c *Clients) conditions(node string) []naming.Condition {
	all := c.refusals.conditions(node)
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.byName, func(_ string, x *clientCertificate) bool {
		return x.connections == 0 && time.Since(x.used) > clientMemory
	})
	for _, name := range slices.Sorted(maps.Keys(c.byName)) {
		expires := c.byName[name].expires
		if time.Until(expires) >= diagnosis.CertificateWarning {
			continue
		}
		verb := "expires"
		if time.Now().After(expires) {
			verb = "has expired"
		}
		all = append(all, naming.Condition{
			Kind: diagnosis.ClientCertificateExpiring, Object: allNames, Warning: true,
			What: fmt.Sprintf("The certificate of the client %q %s at %s", name, verb, expires.UTC().Format(time.RFC3339)),
			Do:   "Renew it, because an expired one opens no new connection.  This note ends when the client connects with the new one",
		})
	}
	return all
}
