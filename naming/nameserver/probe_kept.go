package nameserver

import (
	"math/rand/v2"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/openfiles"
)

const (
	// A kept connection is closed at a random age in this range, since only a new connection shows a
	// server's current certificate and address.  The limit leaves time to reconnect within half a
	// minute, and the jitter spreads the handshakes.
	minKeptAge = 20 * time.Second
	maxKeptAge = 28 * time.Second

	keptShareOfFiles = 4 // Health checks keep at most a quarter of the node's open files.
)

// keptConnections has the connections that health checks use again.  Each one expires by itself, so
// nothing has to be done when a server leaves or the leadership ends.  The zero value is ready.
type keptConnections struct {
	mu  sync.Mutex
	all map[string]*keptConnection // keyed by host:port
}

type keptConnection struct {
	proxy  *core.Proxy
	expiry *time.Timer
}

// get returns the connection to a server, or nil.  It may expire while it is in use.
func (k *keptConnections) get(address string) *keptConnection {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.all[address]
}

// add keeps a connection, and reports whether it did.  If not, the caller must close the proxy.
func (k *keptConnections) add(address string, proxy *core.Proxy) bool {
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
	kept := &keptConnection{proxy: proxy}
	age := minKeptAge + rand.N(maxKeptAge-minKeptAge)
	kept.expiry = time.AfterFunc(age, func() { k.drop(address, kept) })
	k.all[address] = kept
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
