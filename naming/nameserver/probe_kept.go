package nameserver

import (
	"crypto/tls"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/openfiles"
)

const (
	// A kept connection hides a change of the server's certificate or address, and a port that no
	// longer accepts connections.  So it is renewed or replaced after a random term in this range.  The
	// limit leaves time to reconnect within half a minute, and the jitter spreads the handshakes.
	minKeptTerm = 19 * time.Second
	maxKeptTerm = 26 * time.Second
	keptGrace   = 2 * time.Second // after its term, for the probe that renews it
	maxRenewals = 25              // about ten minutes

	keptShareOfFiles = 4 // Health checks keep at most a quarter of the node's open files.
)

// keptConnections has the connections that health checks use again.  Each one expires by itself, so
// nothing has to be done when a server leaves or the leadership ends.  The zero value is ready.
type keptConnections struct {
	mu  sync.Mutex
	all map[string]*keptConnection // keyed by host:port
}

type keptConnection struct {
	proxy    *probeProxy
	settings *tls.Config // the node's TLS settings before it connected, or nil
	expiry   *time.Timer

	// keptConnections.mu guards these.
	termEnd  time.Time
	renewals int
}

// beginTerm returns the time after which the connection expires.
func (kept *keptConnection) beginTerm() time.Duration {
	term := minKeptTerm + rand.N(maxKeptTerm-minKeptTerm)
	kept.termEnd = time.Now().Add(term)
	return term + keptGrace
}

// get returns the connection to a server, or nil.  It may expire while it is in use.
func (k *keptConnections) get(address string) *keptConnection {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.all[address]
}

// add keeps a connection, and reports whether it did.  If not, the caller must close the proxy.
func (k *keptConnections) add(address string, kept *keptConnection) bool {
	files := int(openfiles.Current())
	k.mu.Lock()
	defer k.mu.Unlock()
	isFull := files > 0 && len(k.all) >= files/keptShareOfFiles
	if isFull || k.all[address] != nil {
		return false
	}
	if k.all == nil {
		k.all = map[string]*keptConnection{}
	}
	kept.expiry = time.AfterFunc(kept.beginTerm(), func() { k.drop(address, kept) })
	k.all[address] = kept
	return true
}

// isDue reports whether the term of a connection has ended.
func (k *keptConnections) isDue(kept *keptConnection) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return !time.Now().Before(kept.termEnd)
}

// renew begins another term.  It returns false if the connection has had enough of them, or has expired.
func (k *keptConnections) renew(address string, kept *keptConnection) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.all[address] != kept || kept.renewals == maxRenewals {
		return false
	}
	kept.renewals++
	kept.expiry.Reset(kept.beginTerm())
	return true
}

// drop closes a connection.  It may be called twice.
func (k *keptConnections) drop(address string, kept *keptConnection) {
	k.mu.Lock()
	if k.all[address] == kept {
		delete(k.all, address)
	}
	kept.expiry.Stop()
	k.mu.Unlock()
	_ = kept.proxy.Close() // Close fails only for oneway calls, which probes do not make.
}

func (k *keptConnections) close() {
	k.mu.Lock()
	all := k.all
	k.all = nil
	k.mu.Unlock()
	for address, kept := range all {
		k.drop(address, kept)
	}
}
