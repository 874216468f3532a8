package failover

// countRunning records that a call of a method has begun at r, or has ended if delta is -1.
func (r *replica) countRunning(method string, delta int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.running == nil {
		r.running = make(map[string]int)
	}
	r.running[method] += delta
	if r.running[method] == 0 {
		delete(r.running, method)
	}
}

// isRunning reports whether r has a call of a method from this proxy.
func (r *replica) isRunning(method string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.running[method] > 0
}
