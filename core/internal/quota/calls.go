package quota

// Call is a running oneway call.  Its owner must call End.
type Call struct {
	t  *Table
	at *client
}

// waiter is a connection that waits until its client may begin a call.
type waiter struct {
	begun bool // protected by the table's mu
	ready chan struct{}
}

// Begin waits until the client may start another oneway call.  It returns false if done is closed
// first.
func (c *Conn) Begin(done <-chan struct{}) (Call, bool) {
	call, w := c.beginOrQueue()
	if w == nil {
		return call, true
	}
	select {
	case <-w.ready:
		return call, true
	case <-done:
	}
	c.t.mu.Lock()
	defer c.t.mu.Unlock()
	if w.begun {
		return call, true
	}
	w.begun = true // makes End drop this waiter
	return Call{}, false
}

// beginOrQueue begins a call if the client has room for it, and otherwise returns its waiter.
func (c *Conn) beginOrQueue() (Call, *waiter) {
	t := c.t
	t.mu.Lock()
	defer t.mu.Unlock()
	at := c.client
	if len(at.starting) == 0 && t.mayBeginLocked(at) {
		t.calls++
		at.oneway++
		return Call{t, at}, nil
	}
	w := &waiter{ready: make(chan struct{})}
	at.starting = append(at.starting, w)
	if len(at.starting) == 1 {
		t.starting = append(t.starting, at)
	}
	return Call{t, at}, w
}

// mayBeginLocked reports whether a client may start another oneway call.  Beyond the limit, a
// reserve is open to clients with fewer calls than the average.
func (t *Table) mayBeginLocked(at *client) bool {
	return t.calls < t.opts.Calls || (t.calls < t.opts.Calls+t.opts.Calls/spare && at.oneway*len(t.clients) < t.calls)
}

// End releases the call's share.  Of the waiting clients, the one with the fewest calls goes next.
func (c Call) End() {
	t := c.t
	t.mu.Lock()
	defer t.mu.Unlock()
	t.calls--
	c.at.oneway--
	t.forgetLocked(c.at)
	for len(t.starting) > 0 {
		least := 0
		for i, at := range t.starting {
			if at.oneway < t.starting[least].oneway {
				least = i
			}
		}
		at := t.starting[least]
		w := at.starting[0]
		if !w.begun && !t.mayBeginLocked(at) {
			return
		}
		at.starting = at.starting[1:]
		if len(at.starting) == 0 {
			last := len(t.starting) - 1
			t.starting[least], t.starting[last] = t.starting[last], nil
			t.starting = t.starting[:last]
		}
		if !w.begun {
			w.begun = true
			t.calls++
			at.oneway++
			close(w.ready)
		}
	}
}
