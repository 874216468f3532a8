// Package chanlock has the lock for critical sections that wait for a disk or the network.
//
// Under testing/synctest, time advances only when every goroutine is durably blocked, and one that
// waits for a [sync.Mutex] is not.  If the holder waits for simulated time, the simulation deadlocks.
// A goroutine that waits for a channel is durably blocked.
package chanlock

import "sync"

// Mutex is [sync.Mutex] made of a channel.  The zero value is unlocked.
type Mutex struct {
	once sync.Once
	held chan struct{} // has a token while m is locked
}

func (m *Mutex) channel() chan struct{} {
	m.once.Do(func() { m.held = make(chan struct{}, 1) })
	return m.held
}

// Lock waits until m is unlocked, and locks it.
func (m *Mutex) Lock() { m.channel() <- struct{}{} }

// TryLock locks m if it is unlocked, and reports whether it did.
func (m *Mutex) TryLock() bool {
	select {
	case m.channel() <- struct{}{}:
		return true
	default:
		return false
	}
}

// Unlock unlocks m.  It panics if m is not locked.
func (m *Mutex) Unlock() {
	select {
	case <-m.channel():
	default:
		panic("chanlock: unlock of unlocked mutex")
	}
}
