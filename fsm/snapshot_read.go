package fsm

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"io"
	"slices"
)

// snapshotReader does nothing after its first error.
type snapshotReader struct {
	r      *bufio.Reader
	sum    hash.Hash32
	offset int64
	record bytes.Buffer
	dec    *decoder
	err    error
	tags   *tagCache
	share  *sharer

	// These decoders depend on the snapshot's version.
	codeEntry  func(coder, *Entry)
	codeMember func(coder, *Member)
	codeNode   func(coder, *Node)
	codeResult func(coder, *resultRecord)

	codeSubscriber func(coder, *Subscriber)
	codeCursor     func(coder, *Cursor)
}

func (sr *snapshotReader) fail(err error) {
	if sr.err == nil {
		sr.err = err
	}
}

func (sr *snapshotReader) corrupt(format string, args ...any) {
	sr.fail(fmt.Errorf("%s: %w", fmt.Sprintf(format, args...), ErrCorrupt))
}

func (sr *snapshotReader) view() *View {
	version := sr.readStart()
	sr.codeEntry, sr.codeMember, sr.codeNode, sr.codeResult = codeEntry, codeReportingMember, codeNode, codeResult
	sr.codeSubscriber, sr.codeCursor = codeSubscriber, codeCursor
	// Stored data: the records of earlier versions have fewer fields, and some kinds of them are missing.
	if version < 14 {
		sr.codeMember = codeMember
	}
	if version < 7 {
		sr.codeSubscriber, sr.codeCursor = codeSubscriber6, codeCursor6
	}
	if version < 6 {
		sr.codeResult = codeResult5
	}
	if version < 5 {
		sr.codeEntry, sr.codeMember = codeEntry4, codeMember4
	}
	if version < 4 {
		sr.codeNode = codeNode3
	}
	if version < 3 {
		sr.codeMember = codeMember2
	}
	var h head
	sr.get(codeHead, &h)
	v := &View{index: h.index, revision: h.revision, clusterID: h.clusterID, time: h.time}
	v.entries = sr.readTree(h.entries, sr.entry)
	sr.share = newSharer(v)
	v.groups = sr.readTree(h.groups, sr.group)
	v.nodes = sr.readTree(h.nodes, sr.node)
	v.sessions.byID = sr.readTree(h.sessions, sr.session)
	v.sessions.tickets = h.tickets
	sr.index(&v.sessions)
	if version >= 2 {
		var subs subscribersHead
		sr.get(codeSubscribersHead, &subs)
		v.subscribers = sr.readTree(subs.count, sr.subscriber)
		v.subscribersVersion = subs.version
	}
	if version >= 3 {
		var count uint64
		sr.get(codeCount, &count)
		v.incarnations = sr.readTree(count, sr.incarnation)
	}
	if version >= 5 {
		sr.extras(v)
	}
	if version >= 6 {
		sr.topics(v)
	}
	if version >= 7 {
		v.documents = sr.documents()
	}
	if version >= 12 {
		sr.jobs(v)
	}
	for name := range v.groups.all() {
		if _, ok := v.entries.get(name); ok {
			sr.corrupt("%q is an entry and a group", name)
		}
	}
	return v
}

func (sr *snapshotReader) entry() (string, *Entry) {
	var e Entry
	sr.get(sr.codeEntry, &e)
	e.Tags = sr.tags.share(e.Tags)
	return e.Name, &e
}

func (sr *snapshotReader) group() (string, *Group) {
	var g groupRecord
	sr.get(codeGroup, &g)
	sr.share.text(&g.Name)
	g.Tags = sr.share.groupTags(g.Tags)
	for range g.members {
		var m Member
		sr.get(sr.codeMember, &m)
		if sr.err != nil {
			break
		}
		if n := len(g.Members); n > 0 && g.Members[n-1].ID >= m.ID {
			sr.corrupt("group %q: member %q after %q", g.Name, m.ID, g.Members[n-1].ID)
			break
		}
		sr.share.member(&m)
		g.Members = append(g.Members, m)
	}
	if len(g.Members) == 0 {
		sr.corrupt("group %q has no member", g.Name)
	}
	g.Members = slices.Clip(g.Members)
	return g.Name, &g.Group
}

func (sr *snapshotReader) node() (string, *Node) {
	var n Node
	sr.get(sr.codeNode, &n)
	return n.ID, &n
}

func (sr *snapshotReader) subscriber() (string, *Subscriber) {
	var s Subscriber
	sr.get(sr.codeSubscriber, &s)
	return s.URI, &s
}

func (sr *snapshotReader) incarnation() (string, uint64) {
	var r incarnationRecord
	sr.get(codeIncarnation, &r)
	return r.node, r.incarnation
}

// extras reads the records that were added in format 1.
func (sr *snapshotReader) extras(v *View) {
	var x extras
	sr.get(codeExtras, &x)
	v.format = x.format
	if v.format > Format {
		sr.corrupt("format %d, want at most %d", v.format, Format) // a newer format would have a newer snapshot version
	}
	v.leases = sr.readTree(x.leases, func() (string, *Lease) {
		var l Lease
		sr.get(codeLease, &l)
		return l.ID, &l
	})
	v.locks = sr.readTree(x.locks, func() (string, *Lock) {
		var l Lock
		sr.get(codeLock, &l)
		if sr.err == nil && len(l.Claims) == 0 {
			sr.corrupt("lock %q has no claim", l.Name)
		}
		sr.share.text(&l.Name)
		for i := range l.Claims {
			sr.share.claim(&l.Claims[i])
		}
		return l.Name, &l
	})
	sr.keep(v)
	var h historyRecord
	sr.get(codeHistory, &h)
	v.history.floor = h.floor
	for range h.count {
		var c Change
		sr.get(codeChange, &c)
		if sr.err != nil {
			return
		}
		sr.share.change(&c)
		v.history.add(c)
	}
}

// keep rebuilds the index of what is attached to each lease.
func (sr *snapshotReader) keep(v *View) {
	type keeper struct {
		lease string
		pair[string, kept]
	}
	var all []keeper
	add := func(lease string, k kept) {
		if lease != "" {
			all = append(all, keeper{lease, pair[string, kept]{k.key(), k}})
		}
	}
	for name, e := range v.entries.all() {
		add(e.Lease, entryOf(name))
	}
	for name, g := range v.groups.all() {
		for i := range g.Members {
			add(g.Members[i].Lease, memberOf(name, g.Members[i].ID))
		}
	}
	for name, l := range v.locks.all() {
		for i := range l.Claims {
			add(l.Claims[i].Lease, claimOf(name))
		}
	}
	slices.SortFunc(all, func(a, b keeper) int { return cmp.Or(cmp.Compare(a.lease, b.lease), cmp.Compare(a.key, b.key)) })
	for len(all) > 0 {
		id := all[0].lease
		var pairs []pair[string, kept]
		for len(all) > 0 && all[0].lease == id {
			pairs, all = append(pairs, all[0].pair), all[1:]
		}
		l, ok := v.leases.get(id)
		if !ok {
			sr.corrupt("lease %q is not there, and keeps %q", id, pairs[0].value.name)
			return
		}
		l.kept = treeOf(pairs) // no reader has l yet, so it may be changed in place
	}
}

func (sr *snapshotReader) session() (string, *session) {
	var s sessionRecord
	sr.get(codeSession, &s)
	s.results = resultsOf(sr.readTree(s.count, func() (uint64, Result) {
		var r resultRecord
		sr.get(sr.codeResult, &r)
		return r.sequence, r.Result
	}))
	return s.id, &s.session
}

// index rebuilds the sessions' queue and counts.
func (sr *snapshotReader) index(s *sessions) {
	var queue []pair[uint64, string]
	for id, p := range s.byID.all() {
		queue = append(queue, pair[uint64, string]{p.queued, id})
		s.results += p.results.len()
	}
	slices.SortFunc(queue, func(a, b pair[uint64, string]) int { return cmp.Compare(a.key, b.key) })
	for i, p := range queue {
		if p.key == 0 || p.key > s.tickets || (i > 0 && p.key == queue[i-1].key) {
			sr.corrupt("session %q has ticket %d of %d", p.value, p.key, s.tickets)
		}
	}
	s.queue = treeOf(queue)
}

// readTree reads n records in the order of their keys.
func (sr *snapshotReader) readTree[K cmp.Ordered, V any](n uint64, read func() (K, V)) tree[K, V] {
	var b treeBuilder[K, V]
	var last K
	for i := range n {
		key, value := read()
		if sr.err != nil {
			break
		}
		if i > 0 && last >= key {
			sr.corrupt("key %#v after %#v", key, last)
			break
		}
		b.add(key, value, n-i)
		last = key
	}
	return b.tree()
}

// readStart returns the snapshot's version.
func (sr *snapshotReader) readStart() (version byte) {
	start := sr.read(uint64(len(snapshotMagic) + 1))
	if sr.err != nil {
		return 0
	}
	version = start[len(snapshotMagic)]
	if magic := start[:len(snapshotMagic)]; string(magic) != snapshotMagic {
		sr.corrupt("begins with %q, want %q", magic, snapshotMagic)
	} else if version > snapshotVersion {
		sr.fail(fmt.Errorf("version %d, want 1 to %d: %w", version, snapshotVersion, ErrUnknownCommand))
	}
	return version
}

// get reads one record.
func (sr *snapshotReader) get[T any](code func(coder, *T), record *T) {
	sr.dec.reset(sr.read(sr.length()))
	if sr.err != nil {
		return
	}
	code(sr.dec, record)
	sr.dec.finish()
	if sr.dec.err != nil {
		// Until the checksum at the end is verified, anything unexpected counts as corruption.
		sr.corrupt("record of %d bytes: %v", len(sr.dec.data), sr.dec.err)
	}
}

// read returns the next n bytes; they are valid until the next read.
func (sr *snapshotReader) read(n uint64) []byte {
	if sr.err != nil {
		return nil
	}
	if n > maxRecordBytes {
		sr.corrupt("record of %d bytes, want at most %d", n, maxRecordBytes)
		return nil
	}
	if n <= uint64(sr.r.Size()) {
		b, err := sr.r.Peek(int(n))
		sr.took(b)
		if err != nil {
			sr.failRead(err)
			return nil
		}
		return b
	}
	sr.record.Reset()
	got, err := io.CopyN(&sr.record, sr.r, int64(n)) // n is untrusted, so the buffer grows only as data arrives
	sr.sum.Write(sr.record.Bytes())
	sr.offset += got
	if err != nil {
		sr.failRead(err)
		return nil
	}
	return sr.record.Bytes()
}

// took consumes b, which was peeked.
func (sr *snapshotReader) took(b []byte) {
	sr.sum.Write(b)
	sr.offset += int64(len(b))
	_, _ = sr.r.Discard(len(b)) // never fails for what was peeked
}

// maxRecordBytes only keeps lengths within an int64; memory is bounded by what is read.
const maxRecordBytes = 1 << 40

func (sr *snapshotReader) length() uint64 {
	if sr.err != nil {
		return 0
	}
	b, err := sr.r.Peek(binary.MaxVarintLen64)
	n, used := binary.Uvarint(b)
	switch {
	case used > 0:
		sr.took(b[:used])
		return n
	case used == 0 && err != nil:
		sr.took(b)
		sr.failRead(err)
	default:
		sr.corrupt("impossible length of a record")
	}
	return 0
}

// failRead distinguishes a truncated snapshot from an I/O error.
func (sr *snapshotReader) failRead(err error) {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		sr.corrupt("ends too early")
		return
	}
	sr.fail(err)
}

// finish checks the sum and that nothing comes after it.
func (sr *snapshotReader) finish() {
	want := sr.sum.Sum32()
	trailer := sr.read(crcBytes)
	if sr.err != nil {
		return
	}
	if got := binary.BigEndian.Uint32(trailer); got != want {
		sr.corrupt("checksum %08x, want %08x", got, want)
		return
	}
	if _, err := sr.r.ReadByte(); err == nil {
		sr.corrupt("more bytes after the checksum")
	} else if err != io.EOF {
		sr.fail(err)
	}
}

// documents reads the records that were added in format 3.
func (sr *snapshotReader) documents() tree[string, *Document] {
	var count uint64
	sr.get(codeCount, &count)
	return sr.readTree(count, func() (string, *Document) {
		var d Document
		sr.get(codeDocument, &d)
		return d.Name, &d
	})
}

// topics reads the records that were added in format 2.
func (sr *snapshotReader) topics(v *View) {
	var h topicsHead
	sr.get(codeTopicsHead, &h)
	v.topics = sr.readTree(h.topics, sr.topic)
	v.eventIDs = sr.eventIDs(&h, v.format)
	v.full = sr.readTree(h.full, func() (id string, _ struct{}) {
		sr.get(codeID, &id)
		return id, struct{}{}
	})
}

func (sr *snapshotReader) eventIDs(h *topicsHead, format uint8) eventIDs {
	ids := eventIDs{last: h.lastID}
	ids.edit(editBuild) // no view has these trees yet
	var previous uint64
	for range h.ids {
		var x eventIDRecord
		sr.get(codeEventID, &x)
		if sr.err == nil && x.place <= previous {
			sr.corrupt("place %d of an id after %d", x.place, previous)
		}
		if sr.err != nil {
			break
		}
		ids.put(x.place, x.key, x.number, format)
		previous = x.place
	}
	ids.edit(0)
	return ids
}

func (sr *snapshotReader) topic() (string, *Topic) {
	var t topicRecord
	sr.get(codeTopic, &t)
	t.Topic.segments = sr.readTree(t.segments, func() (uint64, *Segment) {
		var s Segment
		sr.get(codeSegment, &s)
		return s.First, &s
	})
	t.Topic.cursors = sr.readTree(t.cursors, func() (string, *Cursor) {
		var c Cursor
		sr.get(sr.codeCursor, &c)
		return c.Name, &c
	})
	return t.Name, &t.Topic
}
