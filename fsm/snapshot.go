package fsm

// A snapshot:
//
//	7 bytes   snapshotMagic
//	1 byte    snapshotVersion
//	records   see below
//	4 bytes   CRC-32C of all bytes before, big endian
//
// A record is its length (uvarint) and that many bytes of msgpack, an array of fields.  The
// records:
//
//	head          with the numbers of entries, groups, nodes and sessions
//	entries
//	groups        each followed by its members, which have more fields since versions 3, 5 and 14
//	nodes         with names since version 4
//	sessions      each followed by its results
//	subscribers   since version 2: their number and version, then each of them
//	incarnations  since version 3: their number, then for each node its id and the latest one
//	extras        since version 5: the format, the numbers of leases and locks
//	leases        without what they keep: entries, members and claims name their lease
//	locks         each followed by its claims
//	history       its floor and length, then each change
//	topics        since version 6: the numbers of topics, ids and full nodes, then each topic, followed by
//	              its segments and cursors, then the ids of events, then the full nodes
//	documents     since version 7: their number, then each of them
//	jobs          since version 12: the schedules and dead letters, see snapshot_jobs.go
//
// A state of format 0 is written as version 4, one of format 1 as version 5, and so on.
// Versions 8 to 11 have the records of version 7, and mark formats 4 to 7.
// Version 13 has the records of version 12, and marks format 9.  Version 14 may have more ids.
//
// Records of one kind are in the order of their keys.
const (
	snapshotMagic   = "pyrofsm"
	snapshotVersion = 14 // versions 1 to 13 can be read too

	versionOfFormat0 = 4 // each later format has the next version
)

type head struct {
	index, revision uint64
	clusterID       string
	time            int64
	tickets         uint64

	entries, groups, nodes, sessions uint64
}

func codeHead(c coder, h *head) {
	c.fields(9)
	c.uint(&h.index)
	c.uint(&h.revision)
	c.str(&h.clusterID)
	c.int(&h.time)
	c.uint(&h.tickets)
	c.uint(&h.entries)
	c.uint(&h.groups)
	c.uint(&h.nodes)
	c.uint(&h.sessions)
}

func codeEntry(c coder, e *Entry) {
	codeEntryFields(c, e, 6)
	c.str(&e.Lease)
}

// Stored data: codeEntry4 is for snapshots up to version 4.
func codeEntry4(c coder, e *Entry) { codeEntryFields(c, e, 5) }

func codeEntryFields(c coder, e *Entry, n int) {
	c.fields(n)
	c.str(&e.Name)
	c.str(&e.URI)
	c.strs(&e.Tags)
	c.uint(&e.Created)
	c.uint(&e.Modified)
}

// groupRecord is a group in a snapshot.  Its members follow as separate records.
type groupRecord struct {
	Group
	members uint64
}

func codeGroup(c coder, g *groupRecord) {
	c.fields(5)
	c.str(&g.Name)
	c.strs(&g.Tags)
	c.uint(&g.Created)
	c.uint(&g.Version)
	c.uint(&g.members)
}

func codeReportingMember(c coder, m *Member) {
	codeLeasedMember(c, m, 13)
	c.str(&m.Problem)
}

// codeMember is for the history.  Stored data: it is also for the groups of versions 5 to 13.
func codeMember(c coder, m *Member) { codeLeasedMember(c, m, 12) }

func codeLeasedMember(c coder, m *Member, n int) {
	codeMemberFields(c, m, n)
	c.bool(&m.Primary)
	c.uint(&m.AliveSince)
	c.str(&m.Lease)
}

// Stored data: codeMember4 is for snapshots of versions 3 and 4.
func codeMember4(c coder, m *Member) {
	codeMemberFields(c, m, 11)
	c.bool(&m.Primary)
	c.uint(&m.AliveSince)
}

// Stored data: codeMember2 is for snapshots up to version 2.
func codeMember2(c coder, m *Member) {
	codeMemberFields(c, m, 9)
	m.AliveSince = m.Joined
}

func codeMemberFields(c coder, m *Member, n int) {
	c.fields(n)
	c.str(&m.ID)
	c.str(&m.URI)
	c.str(&m.Zone)
	codeInt(c, &m.Weight)
	c.bool(&m.ByTag)
	codeHealth(c, &m.Health)
	c.str(&m.Reason)
	c.int(&m.Since)
	c.uint(&m.Joined)
}

func codeNode(c coder, n *Node) {
	c.fields(7)
	codeAddresses(c, n)
	c.bool(&n.Removed)
	c.str(&n.Name)
}

// Stored data: codeNode3 is for snapshots up to version 3.
func codeNode3(c coder, n *Node) {
	c.fields(6)
	codeAddresses(c, n)
	c.bool(&n.Removed)
}

type subscribersHead struct{ count, version uint64 }

func codeSubscribersHead(c coder, h *subscribersHead) {
	c.fields(2)
	c.uint(&h.count)
	c.uint(&h.version)
}

func codeCount(c coder, n *uint64) {
	c.fields(1)
	c.uint(n)
}

type incarnationRecord struct {
	node        string
	incarnation uint64
}

func codeIncarnation(c coder, r *incarnationRecord) {
	c.fields(2)
	c.str(&r.node)
	c.uint(&r.incarnation)
}

type extras struct {
	format        uint8
	leases, locks uint64
}

func codeExtras(c coder, x *extras) {
	c.fields(3)
	c.byte(&x.format)
	c.uint(&x.leases)
	c.uint(&x.locks)
}

// sessionRecord is a session in a snapshot.  Its results follow as separate records.
type sessionRecord struct {
	session
	id    string
	count uint64
}

func codeSession(c coder, s *sessionRecord) {
	c.fields(5)
	c.str(&s.id)
	c.uint(&s.floor)
	c.uint(&s.queued)
	c.int(&s.used)
	c.uint(&s.count)
}

type resultRecord struct {
	sequence uint64
	Result
}

func codeResult(c coder, r *resultRecord) {
	codeResultFields(c, r, 6)
	c.uint(&r.Number)
}

// Stored data: codeResult5 is for snapshots up to version 5.
func codeResult5(c coder, r *resultRecord) { codeResultFields(c, r, 5) }

func codeResultFields(c coder, r *resultRecord, n int) {
	c.fields(n)
	c.uint(&r.sequence)
	c.byte((*uint8)(&r.Code))
	codeInt(c, &r.Count)
	c.uint(&r.Revision)
	c.str(&r.Text)
}

func codeHistory(c coder, h *historyRecord) {
	c.fields(2)
	c.uint(&h.floor)
	c.uint(&h.count)
}

type historyRecord struct{ floor, count uint64 }

func codeChange(c coder, x *Change) {
	c.fields(12)
	c.byte((*uint8)(&x.Kind))
	c.uint(&x.Revision)
	c.int(&x.Time)
	c.str(&x.Actor)
	c.str(&x.Reason)
	c.str(&x.Name)
	codeOptional(c, &x.Entry, codeEntry)
	codeOptional(c, &x.OldEntry, codeEntry)
	codeOptional(c, &x.Member, codeMember)
	codeOptional(c, &x.OldMember, codeMember)
	codeOptional(c, &x.Claim, codeClaim)
	codeOptional(c, &x.OldClaim, codeClaim)
}

func codeLease(c coder, l *Lease) {
	c.fields(3)
	c.str(&l.ID)
	c.int((*int64)(&l.TTL))
	c.uint(&l.Granted)
}

func codeLock(c coder, l *Lock) {
	c.fields(2)
	c.str(&l.Name)
	codeList(c, &l.Claims, 7, codeClaim)
}

func codeClaim(c coder, x *Claim) {
	c.fields(6)
	c.str(&x.Lease)
	c.str(&x.Value)
	c.str(&x.Actor)
	c.uint(&x.Asked)
	c.uint(&x.Fence)
	c.int(&x.Since)
}

func codeSubscriber(c coder, s *Subscriber) {
	codeSubscriberFields(c, s, 10)
	c.strs(&s.By)
}

// Stored data: codeSubscriber6 is for snapshots up to version 6.
func codeSubscriber6(c coder, s *Subscriber) { codeSubscriberFields(c, s, 9) }

func codeSubscriberFields(c coder, s *Subscriber, n int) {
	c.fields(n)
	c.str(&s.URI)
	c.str(&s.Serializer)
	c.strs(&s.Patterns)
	c.str(&s.Policy)
	codeInt(c, &s.Queue)
	c.str(&s.Owner)
	c.str(&s.Previous)
	c.uint(&s.Assigned)
	c.uint(&s.Modified)
}

func codeDocument(c coder, d *Document) {
	c.fields(5)
	c.str(&d.Name)
	c.str(&d.Text)
	c.uint(&d.Modified)
	c.int(&d.Time)
	c.str(&d.Actor)
}

// topicRecord is a topic in a snapshot.  Its segments and cursors follow as separate records.
type topicRecord struct {
	Topic
	segments, cursors uint64
}

func codeTopic(c coder, t *topicRecord) {
	c.fields(11)
	c.str(&t.Name)
	c.uint(&t.Created)
	codeLimits(c, &t.Limits)
	c.str(&t.Settings)
	c.uint(&t.First)
	c.uint(&t.Last)
	c.uint(&t.Bytes)
	c.uint(&t.segments)
	c.uint(&t.cursors)
}

func codeSegment(c coder, s *Segment) {
	sum := uint64(s.Sum)
	c.fields(6)
	c.uint(&s.First)
	c.uint(&s.Last)
	c.uint(&s.Bytes)
	c.uint(&sum)
	c.int(&s.Begun)
	c.int(&s.Ended)
	if uint64(s.Sum) != sum {
		s.Sum = uint32(sum) // encoding must not write, see codeInt
	}
}

func codeCursor(c coder, x *Cursor) {
	codeCursorFields(c, x, 9)
	c.str(&x.By)
}

// Stored data: codeCursor6 is for snapshots of version 6.
func codeCursor6(c coder, x *Cursor) { codeCursorFields(c, x, 8) }

func codeCursorFields(c coder, x *Cursor, n int) {
	c.fields(n)
	c.str(&x.Name)
	c.uint(&x.Created)
	codeCursorSettings(c, x)
	codeList(c, &x.Acked, 3, codeRange)
}

// topicsHead begins the topics section of a snapshot.
type topicsHead struct{ topics, ids, lastID, full uint64 }

func codeTopicsHead(c coder, h *topicsHead) {
	c.fields(4)
	c.uint(&h.topics)
	c.uint(&h.ids)
	c.uint(&h.lastID)
	c.uint(&h.full)
}

// eventIDRecord is an id that the state remembers, with its place in the queue.
type eventIDRecord struct {
	place, number uint64
	key           string
}

func codeEventID(c coder, x *eventIDRecord) {
	c.fields(3)
	c.uint(&x.place)
	c.str(&x.key)
	c.uint(&x.number)
}

func codeID(c coder, id *string) {
	c.fields(1)
	c.str(id)
}
