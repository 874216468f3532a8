package fsm

import "slices"

// command runs c.  If c has run before, it returns the result of the first run.
func (t *txn) command(c *Command) Result {
	t.time = max(t.time, c.Time)
	t.actor, t.reason = c.Actor, c.Reason
	// All commands of an entry have the same time, so one complete sweep serves them all.
	if t.swept != t.time && t.sessions.sweep(t.time) {
		t.swept = t.time
	}
	t.forget()
	if c.Session == "" {
		return t.run(c)
	}
	s := t.sessions.lookup(c.Session)
	r, done := s.results.get(c.Sequence)
	s.raise(c.Floor)
	switch {
	case done:
	case c.Sequence < s.floor:
		r = Result{Code: Forgotten}
	default:
		r = t.run(c)
		s.remember(c.Sequence, r)
	}
	t.sessions.put(c.Session, s, t.time)
	return r
}

// run assigns c a revision and executes it.  A refused command changes nothing else.
func (t *txn) run(c *Command) Result {
	t.revision++
	r := Result{Code: FormatNeeded}
	if c.Kind.Format() <= t.format {
		r = t.do(c)
	}
	r.Revision = t.revision
	return r
}

// do executes c at the current revision.
func (t *txn) do(c *Command) (r Result) {
	switch c.Kind {
	case KindInit:
		if t.clusterID == "" {
			t.clusterID = c.ClusterID
		}
		r.Text = t.clusterID
	case KindRegister:
		r.Code = t.register(c)
	case KindRegisterAll:
		for _, x := range c.Registrations {
			r.Code = t.register(&Command{Name: x.Name, URI: x.URI, Tags: x.Tags, Safe: x.Safe})
			if r.Code != OK {
				break
			}
			r.Count++
		}
	case KindRemove:
		r.Count = t.remove(t.present(c.Names))
		for _, name := range c.Names {
			r.Count += t.forgetExpired(name)
		}
	case KindRemovePrefix:
		r.Count = t.remove(t.prefixed(c.Name))
		for d := range t.Documents(expiredPrefix + c.Name) {
			t.forgetExpired(d.Name[len(expiredPrefix):])
		}
	case KindSetTags:
		r.Code = t.setTags(c.Name, normalTags(c.Tags))
	case KindJoin, KindJoinPrimary:
		m := c.Member
		m.Primary = c.Kind == KindJoinPrimary
		r.Code = t.joinExplicitly(c.Name, m)
	case KindLeave:
		r.Count = t.leave(c.Name, c.Member.ID, false)
	case KindHealth:
		for i := range c.Verdicts {
			r.Count += t.applyVerdict(&c.Verdicts[i])
		}
	case KindReport:
		r = t.report(c.Name, &c.Member)
	case KindLeaveDead:
		for i := range c.Verdicts {
			r.Count += t.leaveDead(&c.Verdicts[i], c.Safe)
		}
	case KindPutNode, KindPutNamedNode:
		r.Code, r.Text = t.putNode(c.Node)
	case KindRemoveNode:
		t.removeNode(c.Node.ID)
	case KindStartNode:
		r.Code = t.startNode(c.Node.ID, c.Incarnations)
	case KindSubscribe:
		r.Count = t.subscribe(&c.Subscriber)
	case KindUnsubscribe:
		r.Count = t.unsubscribe(c.Name, c.Names, c.IfModified)
	case KindAssign:
		for i := range c.Assignments {
			r.Count += t.assign(&c.Assignments[i])
		}
	case KindSetFormat:
		t.setFormat(c.Format)
	case KindSetClock:
		t.setClock(int64(c.Number))
	case KindGrantLease:
		t.grant(c.Lease)
	case KindEndLeases:
		r.Count = t.endLeases(c.Names)
	case KindExpireLeases:
		r.Count = t.expireLeases(c.Names)
	case KindDrainMember:
		r.Code = t.drain(c.Name, c.Member.ID)
	case KindResumeMember:
		r.Code = t.resume(c.Name, c.Member.ID)
	case KindLock, KindClaimLock:
		r.Code, r.Text = t.lock(c)
	case KindUnlock, KindUnclaimLock:
		if t.ClaimID(c.Name, c.Lease.ID) == c.Claim {
			r.Count = t.unlock(c.Name, c.Lease.ID)
		}
	case KindTransact:
		r = t.transact(c)
	case KindPutDocument:
		r.Code = documentTxn{t}.put(c)
	default:
		r = topicTxn{t}.do(c)
	}
	return r
}

// isStep reports whether a KindTransact can have commands of the kind.
func (k Kind) isStep() bool {
	switch k {
	case KindRegister, KindRemove, KindSetTags, KindJoin, KindJoinPrimary, KindLeave, KindLock, KindUnlock, KindUnclaimLock, KindReport:
		return true
	}
	return false
}

func (t *txn) transact(c *Command) Result {
	if _, ok := t.leases.get(c.Lease.ID); !ok && c.Lease.ID != "" {
		return Result{Code: LeaseEnded}
	}
	for i := range c.Conditions {
		if !c.Conditions[i].holds(&t.View) {
			return Result{Code: ConditionFailed, Count: i}
		}
	}
	before := *t
	if t.changes != nil {
		before.changes = new(slices.Clip(*t.changes))
	}
	mark := t.entries.edit
	// Disable in-place edits, which would also change the rollback copy in before.
	t.edit(0)
	t.lease = c.Lease.ID
	for i := range c.Steps {
		if r := t.do(&c.Steps[i]); r.Code != OK {
			*t = before
			r.Count = i
			return r
		}
	}
	t.lease = ""
	t.edit(mark)
	return Result{Count: len(c.Steps)}
}

func (t *txn) putNode(n Node) (code Code, text string) {
	old, ok := t.nodes.get(n.ID)
	if ok && old.Removed {
		return NodeRemoved, ""
	}
	if other := t.named(n.Name, n.ID); other != "" {
		return NodeNameTaken, other
	}
	if !ok || *old != n {
		t.note(Change{Kind: ChangeNodeSet, Node: &n})
	}
	t.nodes = t.nodes.put(n.ID, &n)
	return OK, ""
}

// named returns the id of the node, other than id, that has the name.
func (t *txn) named(name, id string) string {
	for other, n := range t.nodes.all() {
		if n.Name == name && name != "" && other != id && !n.Removed {
			return other
		}
	}
	return ""
}

// startNode records the last of the incarnations as the node's latest, provided that they include
// the previous latest one.
func (t *txn) startNode(id string, incarnations []uint64) Code {
	if n, ok := t.nodes.get(id); ok && n.Removed {
		return NodeRemoved
	}
	latest, started := t.incarnations.get(id)
	if len(incarnations) == 0 || (started && !slices.Contains(incarnations, latest)) {
		return NodeSuperseded
	}
	if next := incarnations[len(incarnations)-1]; !started || next != latest {
		t.incarnations = t.incarnations.put(id, next)
		t.note(Change{Kind: ChangeNodeStarted, Node: &Node{ID: id}})
	}
	return OK
}

// removeNode leaves a tombstone, even for an unknown node.
func (t *txn) removeNode(id string) {
	n := Node{ID: id}
	if old, ok := t.nodes.get(id); ok {
		n = *old
	}
	if !n.Removed {
		t.note(Change{Kind: ChangeNodeRemoved, Node: new(n)})
	}
	n.Removed = true
	t.nodes = t.nodes.put(id, &n)
	t.full = t.full.remove(id)
}

// documentTxn is the part of a transaction that is about documents.
type documentTxn struct{ *txn }

func (t documentTxn) put(c *Command) Code {
	old, ok := t.documents.get(c.Name)
	if c.Expect > 0 && (!ok || old.Modified != c.Expect) {
		return ConditionFailed
	}
	switch {
	case !ok && c.Settings == "", ok && old.Text == c.Settings:
		return OK
	case c.Settings == "":
		t.documents = t.documents.remove(c.Name)
	default:
		t.documents = t.documents.put(c.Name, &Document{c.Name, c.Settings, t.revision, t.time, c.Actor})
	}
	t.note(Change{Kind: ChangeDocument, Name: c.Name})
	return OK
}
