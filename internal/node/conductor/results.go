package conductor

import (
	"bytes"
	"cmp"
	"container/list"
	"fmt"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/once"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/varint"
)

// Bounds of a table of results.  maxKeySessions and maxKeys decide which calls of a log are
// duplicates, so changing either changes the meaning of existing logs.
const (
	maxKeySessions = 100_000 // beyond it the least recently used session is forgotten
	maxKeys        = 1 << 16 // beyond it the oldest key expires
	maxReplyBytes  = 8 << 20 // beyond it the oldest reply is dropped, but never the latest
)

// results is the deduplication table of an object: its idempotency keys, with a cache of their
// replies (Raft thesis, 6.3).
//
// Whether a key is new depends only on the keys that were recorded before, and on their order.  It
// depends on no clock and on no reply, so all leaders that read a log run the same calls, though
// they learn the replies at different times.
//
// A key expires when its client raises the floor above it, or when there are too many keys.  Its
// session remains and records the floor, so the key is refused from then on.
//
// A nil table is empty, and can be read and cloned.  A table is not safe for concurrent use while
// it changes.
type results struct {
	sessions map[[16]byte]*keySession
	used     list.List // holds *keySession, least recently used first
	keys     list.List // holds *cachedKey, oldest first
	replies  list.List // holds each *cachedKey that has a reply, oldest first
	bytes    int       // size of all replies
}

// keySession has the keys of one client.
type keySession struct {
	id    [16]byte
	floor uint64       // keys with lower numbers have expired
	keys  []*cachedKey // ordered by sequence number
	used  *list.Element
}

type cachedKey struct {
	session           *keySession
	sequence          uint64
	reply             []byte // a message; nil if it is not known, or was dropped
	inKeys, inReplies *list.Element
}

func newResults() *results { return &results{sessions: make(map[[16]byte]*keySession)} }

func (t *results) isEmpty() bool { return t == nil || len(t.sessions) == 0 }

// lookup reports whether a call with this key must not run, because it is a duplicate or the key
// has expired.  If so, its client gets the reply, or [errKeyExpired] if that is nil and the first
// call is no longer running.
func (t *results) lookup(k once.Number) (reply []byte, seen bool) {
	if t == nil || t.sessions[k.Session] == nil {
		return nil, false
	}
	s := t.sessions[k.Session]
	if i, ok := s.find(k.Sequence); ok {
		return s.keys[i].reply, true
	}
	return nil, k.Sequence < s.floor
}

// record adds the key of a call that runs.  reply is nil if it is not known yet; otherwise the
// table takes ownership of it.  For a known key, record only adds a missing reply.
func (t *results) record(k once.Number, reply []byte) {
	s := t.sessions[k.Session]
	if s == nil {
		s = t.addSession(k.Session, 0)
	}
	if i, ok := s.find(k.Sequence); ok {
		t.cacheReply(s.keys[i], reply)
		return
	}
	if k.Sequence < s.floor {
		return
	}
	t.used.MoveToBack(s.used)
	t.raise(s, min(k.Floor, k.Sequence))
	t.addKey(s, k.Sequence, reply)
	if t.keys.Len() > maxKeys {
		oldest := t.keys.Front().Value.(*cachedKey)
		t.dropKeys(oldest.session, oldest.sequence)
	}
	if len(t.sessions) > maxKeySessions {
		idle := t.used.Remove(t.used.Front()).(*keySession)
		if n := len(idle.keys); n > 0 {
			t.dropKeys(idle, idle.keys[n-1].sequence)
		}
		delete(t.sessions, idle.id)
	}
}

func (s *keySession) find(sequence uint64) (int, bool) {
	return slices.BinarySearchFunc(s.keys, sequence, func(k *cachedKey, n uint64) int { return cmp.Compare(k.sequence, n) })
}

func (t *results) addSession(id [16]byte, floor uint64) *keySession {
	s := &keySession{id: id, floor: floor}
	s.used = t.used.PushBack(s)
	t.sessions[id] = s
	return s
}

func (t *results) addKey(s *keySession, sequence uint64, reply []byte) {
	k := &cachedKey{session: s, sequence: sequence}
	i, _ := s.find(sequence)
	k.inKeys = t.keys.PushBack(k)
	s.keys = slices.Insert(s.keys, i, k)
	t.cacheReply(k, reply)
}

func (t *results) cacheReply(k *cachedKey, reply []byte) {
	if k.reply != nil || len(reply) == 0 {
		return
	}
	k.reply, k.inReplies = reply, t.replies.PushBack(k)
	t.bytes += len(reply)
	for t.bytes > maxReplyBytes && t.replies.Len() > 1 {
		t.dropReply(t.replies.Front().Value.(*cachedKey))
	}
}

func (t *results) dropReply(k *cachedKey) {
	if k.reply != nil {
		t.replies.Remove(k.inReplies)
		t.bytes -= len(k.reply)
		k.reply, k.inReplies = nil, nil
	}
}

// raise expires the keys below floor.
func (t *results) raise(s *keySession, floor uint64) {
	if floor > s.floor {
		t.dropKeys(s, floor-1)
	}
}

// dropKeys expires the keys of a session up to and including a sequence number.
func (t *results) dropKeys(s *keySession, through uint64) {
	for len(s.keys) > 0 && s.keys[0].sequence <= through {
		t.dropReply(s.keys[0])
		t.keys.Remove(s.keys[0].inKeys)
		s.keys[0], s.keys = nil, s.keys[1:]
	}
	s.floor = max(s.floor, through+1)
}

// clone returns a table that changes independently.  It shares the bytes of the replies.
func (t *results) clone() *results {
	c := newResults()
	if t == nil {
		return c
	}
	for e := t.used.Front(); e != nil; e = e.Next() {
		s := e.Value.(*keySession)
		c.addSession(s.id, s.floor)
	}
	for e := t.keys.Front(); e != nil; e = e.Next() {
		k := e.Value.(*cachedKey)
		c.addKey(c.sessions[k.session.id], k.sequence, k.reply)
	}
	return c
}

// size estimates how many bytes encode returns.
func (t *results) size() int {
	if t == nil {
		return 0
	}
	return 20*(len(t.sessions)+t.keys.Len()) + t.bytes
}

// encode encodes the table: the number of sessions, id and floor of each, and then the number of
// keys, and session id, sequence number and reply of each.  Both are in the order of eviction.
// The pieces share the memory of large replies.
func (t *results) encode() (pieces [][]byte) {
	b := varint.AppendUint(nil, uint64(len(t.sessions)))
	for e := t.used.Front(); e != nil; e = e.Next() {
		s := e.Value.(*keySession)
		b = varint.AppendUint(append(b, s.id[:]...), s.floor)
	}
	b = varint.AppendUint(b, uint64(t.keys.Len()))
	for e := t.keys.Front(); e != nil; e = e.Next() {
		k := e.Value.(*cachedKey)
		b = varint.AppendUint(append(b, k.session.id[:]...), k.sequence, uint64(len(k.reply)))
		if len(k.reply) > maxRecordBytes {
			pieces, b = append(pieces, b, k.reply), nil
		} else {
			b = append(b, k.reply...)
		}
	}
	return append(pieces, b)
}

// parseResults decodes a table.  It copies the replies, which would otherwise keep all of b in
// memory.
func parseResults(b []byte) (*results, error) {
	t, d := newResults(), newReader(b)
	for n := d.Uint(); n > 0 && d.Err() == nil; n-- {
		id, floor := readSessionID(d), d.Uint()
		if t.sessions[id] != nil {
			d.Fail()
		}
		t.addSession(id, floor)
	}
	for n := d.Uint(); n > 0 && d.Err() == nil; n-- {
		s, sequence, reply := t.sessions[readSessionID(d)], d.Uint(), d.Bytes()
		if s == nil {
			d.Fail()
			break
		}
		t.addKey(s, sequence, bytes.Clone(reply))
	}
	if d.Err() != nil {
		return nil, fmt.Errorf("conductor: table of results: %w", d.Err())
	}
	return t, nil
}

func readSessionID(d *varint.Reader) (id [16]byte) {
	copy(id[:], d.Take(len(id)))
	return id
}

// appendResult appends one call's key and reply to a delta: the changes of a table since some point,
// which are far smaller than the table.
func appendResult(delta []byte, k once.Number, reply []byte) []byte {
	delta = varint.AppendUint(append(delta, k.Session[:]...), k.Sequence)
	return varint.AppendBytes(varint.AppendUint(delta, k.Floor), reply)
}

// apply records the results in a delta, in their order.  It copies the replies, except a large one
// that makes up most of the delta.
func (t *results) apply(delta []byte) error {
	for d := newReader(delta); d.More(); {
		k := once.Number{Session: readSessionID(d), Sequence: d.Uint(), Floor: d.Uint()}
		reply := d.Bytes()
		if d.Err() != nil {
			return fmt.Errorf("conductor: results of a commit: %w", d.Err())
		}
		if len(reply) <= max(maxRecordBytes, len(delta)/2) {
			reply = bytes.Clone(reply)
		}
		t.record(k, reply)
	}
	return nil
}
