package conductor

import (
	"crypto/rand"
	"sync"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/once"
)

// keyPool makes idempotency keys for calls that have none, so that a node can retry a call with a
// new leader.  A session serves one call at a time and is then reused.  So an object caches one
// reply for each concurrent call of a node, however many clients come and go.
type keyPool struct {
	mu   sync.Mutex    // guards what follows
	idle []once.Number // the last key of each session
}

// take returns a new key.  The caller gives it back when it no longer retries the call.
func (p *keyPool) take() (k once.Number) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if n := len(p.idle); n > 0 {
		k, p.idle = p.idle[n-1], p.idle[:n-1]
	} else {
		rand.Read(k.Session[:])
	}
	k.Sequence++
	k.Floor = k.Sequence
	return k
}

func (p *keyPool) giveBack(k once.Number) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.idle = append(p.idle, k)
}
