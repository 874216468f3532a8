package fsm

func (t *txn) grant(l Lease) {
	if old, ok := t.leases.get(l.ID); ok {
		changed := *old
		changed.TTL = l.TTL
		t.leases = t.leases.put(l.ID, &changed)
		return
	}
	t.leases = t.leases.put(l.ID, &Lease{ID: l.ID, TTL: l.TTL, Granted: t.revision})
}

// endLeases ends leases and removes what is attached to them.  It returns how many existed.
func (t *txn) endLeases(ids []string) int {
	n := 0
	for _, id := range ids {
		l, ok := t.leases.get(id)
		if !ok {
			continue
		}
		n++
		// Remove the lease first, so that keep does not update it for each item that is removed
		// below.
		t.leases = t.leases.remove(id)
		for _, k := range l.kept.all() {
			switch k.kind {
			case keptEntry:
				t.remove([]string{k.name})
			case keptClaim:
				t.unlock(k.name, id)
			case keptMember:
				t.leave(k.name, k.member, false)
			}
		}
	}
	return n
}

// lock claims a lock for a lease.  If the claim is refused because the lock is held, text is the
// holder's lease.
func (t *txn) lock(c *Command) (code Code, text string) {
	if _, ok := t.leases.get(c.Lease.ID); !ok {
		return LeaseEnded, ""
	}
	l := Lock{Name: c.Name}
	if old, ok := t.locks.get(c.Name); ok {
		l = *old
	}
	i := l.find(c.Lease.ID)
	switch {
	case i >= 0 && t.ClaimID(c.Name, c.Lease.ID) != c.Claim:
		return LockHeld, l.Holder().Lease
	case i >= 0 && l.Claims[i].Value == c.URI:
		return OK, ""
	case c.Safe && len(l.Claims) > 0 && i != 0:
		return LockHeld, l.Holder().Lease
	}
	claims := append(make([]Claim, 0, len(l.Claims)+1), l.Claims...)
	if i >= 0 {
		claims[i].Value = c.URI
	} else {
		claims = append(claims, Claim{Lease: c.Lease.ID, Value: c.URI, Actor: t.actor, Asked: t.revision, Since: t.time})
		t.keep(claimOf(c.Name), "", c.Lease.ID)
		if c.Claim != "" {
			t.mark(claimMark(c.Name, c.Lease.ID), c.Claim)
		}
	}
	t.setClaims(l, claims)
	return OK, ""
}

// unlock ends the claim of a lease, and returns 1 if there was one.
func (t *txn) unlock(name, lease string) int {
	old, ok := t.locks.get(name)
	if !ok {
		return 0
	}
	i := old.find(lease)
	if i < 0 {
		return 0
	}
	t.keep(claimOf(name), lease, "")
	t.touch(Subject{Kind: AboutClaim, Name: name, Lease: lease})
	if t.ClaimID(name, lease) != "" {
		t.documents = t.documents.remove(claimMark(name, lease))
	}
	claims := append(make([]Claim, 0, len(old.Claims)), old.Claims[:i]...)
	t.setClaims(*old, append(claims, old.Claims[i+1:]...))
	return 1
}

// setClaims replaces the claims of a lock, and takes ownership of the slice.  The first claim
// becomes the holder.
func (t *txn) setClaims(old Lock, claims []Claim) {
	// The history gets copies, since a pointer into a slice would keep the whole queue in memory.
	var before, now *Claim
	if len(old.Claims) > 0 {
		before = new(old.Claims[0])
	}
	if len(claims) == 0 {
		t.locks = t.locks.remove(old.Name)
	} else {
		holder := &claims[0]
		if holder.Fence == 0 {
			holder.Fence, holder.Since = t.revision, t.time
			t.touch(Subject{Kind: AboutClaim, Name: old.Name, Lease: holder.Lease})
		}
		now = new(*holder)
		t.locks = t.locks.put(old.Name, &Lock{Name: old.Name, Claims: claims})
	}
	if before == nil || now == nil || *before != *now {
		t.note(Change{Kind: ChangeLock, Name: old.Name, Claim: now, OldClaim: before})
	}
}

// holds reports whether the condition is true.
func (c *Condition) holds(v *View) bool {
	if c.Lock {
		l, ok := v.locks.get(c.Name)
		return (ok && l.Holder().Fence == c.Revision) || (!ok && c.Revision == 0)
	}
	if e, ok := v.entries.get(c.Name); ok {
		return c.Revision == e.Modified
	}
	if g, ok := v.groups.get(c.Name); ok {
		return c.Revision == g.Version
	}
	return c.Revision == 0
}
