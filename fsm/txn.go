package fsm

// txn is the next view while it is being built.  Only Apply sees it.
type txn struct {
	View
	changes       *[]Change // nil if nobody observes
	touched       []Subject // changed subjects that have no Change
	recorded      int       // changes that were added to the history
	actor, reason string    // copied from the current command
	lease         string    // lease for what the command registers; empty if there is none
	swept         int64     // the time of the last sweep that left no idle session
	tags          *tagCache
	writes        []Write // pending writes to the files of topics
	events        []byte  // the data of writes, one after the other
}

// edit sets the edit mark (see [tree]) on the trees that many commands of one log entry change, so
// that they are changed in place.  Other trees are always copied, which is equally correct.
func (t *txn) edit(mark uint64) {
	t.entries.edit, t.groups.edit = mark, mark
	t.sessions.byID.edit, t.sessions.queue.edit = mark, mark
	t.topics.edit = mark
	t.eventIDs.edit(mark)
}

// note records a change of the current command.
func (t *txn) note(c Change) {
	c.Revision, c.Time, c.Actor, c.Reason = t.revision, t.time, t.actor, t.reason
	if c.Kind == ChangeTopic && t.changes != nil {
		if n := len(*t.changes); n > 0 && (*t.changes)[n-1].Kind == ChangeTopic && (*t.changes)[n-1].Name == c.Name {
			(*t.changes)[n-1] = c
			return
		}
	}
	if t.changes != nil {
		*t.changes = append(*t.changes, c)
	}
	if t.format > 0 && c.Kind.isRecorded() { // Stored data: a state of format 0 has no history.
		t.history.add(c)
		t.recorded++
	}
}

// forget compacts the history to its bounds.  The changes of one revision are dropped together.
func (t *txn) forget() {
	h := &t.history
	if len(h.changes) == 0 || (len(h.changes) <= historyLength && t.time-h.changes[0].Time < historyAge) {
		return
	}
	n := max(0, len(h.changes)-historyLength)
	for n < len(h.changes) && t.time-h.changes[n].Time >= historyAge {
		n++
	}
	h.floor = h.changes[n-1].Revision
	for n < len(h.changes) && h.changes[n].Revision == h.floor {
		n++
	}
	h.changes = h.changes[n:]
}

// setFormat raises the format.  The history begins when the state leaves format 0.
func (t *txn) setFormat(format uint8) {
	if t.format == 0 && format > 0 {
		t.history.floor = t.revision
	}
	t.format = max(t.format, format)
}

// keep detaches k from one lease and attaches it to another.  Either id may be empty.
func (t *txn) keep(k kept, from, to string) {
	if from == to {
		return
	}
	if l, ok := t.leases.get(from); ok {
		changed := *l
		changed.kept = l.kept.remove(k.key())
		t.leases = t.leases.put(from, &changed)
	}
	if l, ok := t.leases.get(to); ok {
		changed := *l
		changed.kept = l.kept.put(k.key(), k)
		t.leases = t.leases.put(to, &changed)
	}
}
