package fsm

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
)

// Persist writes a snapshot, record by record.  The bytes are a function of the state alone.
// Persist is safe for concurrent use.
func (v *View) Persist(w io.Writer) error {
	sum := crc32.New(castagnoli)
	sw := &snapshotWriter{w: bufio.NewWriterSize(io.MultiWriter(sum, w), 64<<10), sum: sum, enc: newEncoder()}
	sw.write([]byte(snapshotMagic))
	sw.write([]byte{v.format + versionOfFormat0})
	entry, member, result, subscriber, cursor := codeEntry, codeReportingMember, codeResult, codeSubscriber, codeCursor
	// Stored data: a node can take a snapshot of an old directory before the format rises.
	if !v.KeepsReadiness() {
		member = codeMember
	}
	if v.format < 3 {
		subscriber, cursor = codeSubscriber6, codeCursor6
	}
	if v.format < 2 {
		result = codeResult5
	}
	if v.format == 0 {
		entry, member = codeEntry4, codeMember4
	}
	sw.put(codeHead, &head{
		index: v.index, revision: v.revision, clusterID: v.clusterID, time: v.time, tickets: v.sessions.tickets,
		entries: uint64(v.entries.len()), groups: uint64(v.groups.len()),
		nodes: uint64(v.nodes.len()), sessions: uint64(v.sessions.byID.len()),
	})
	for _, e := range v.entries.all() {
		sw.put(entry, e)
	}
	for _, g := range v.groups.all() {
		sw.put(codeGroup, &groupRecord{*g, uint64(len(g.Members))})
		for i := range g.Members {
			sw.put(member, &g.Members[i])
		}
	}
	for _, n := range v.nodes.all() {
		sw.put(codeNode, n)
	}
	for id, s := range v.sessions.byID.all() {
		sw.put(codeSession, &sessionRecord{*s, id, uint64(s.results.len())})
		for sequence, r := range s.results.all() {
			sw.put(result, &resultRecord{sequence, r})
		}
	}
	sw.put(codeSubscribersHead, &subscribersHead{uint64(v.subscribers.len()), v.subscribersVersion})
	for _, s := range v.subscribers.all() {
		sw.put(subscriber, s)
	}
	sw.put(codeCount, new(uint64(v.incarnations.len())))
	for node, i := range v.incarnations.all() {
		sw.put(codeIncarnation, &incarnationRecord{node, i})
	}
	if v.format > 0 {
		v.persistExtras(sw)
	}
	if v.format > 1 {
		v.persistTopics(sw, cursor)
	}
	if v.format > 2 {
		v.persistDocuments(sw)
	}
	if v.SchedulesJobs() {
		v.persistJobs(sw)
	}
	return sw.finish()
}

func (v *View) persistExtras(sw *snapshotWriter) {
	sw.put(codeExtras, &extras{v.format, uint64(v.leases.len()), uint64(v.locks.len())})
	for _, l := range v.leases.all() {
		sw.put(codeLease, l)
	}
	for _, l := range v.locks.all() {
		sw.put(codeLock, l)
	}
	sw.put(codeHistory, &historyRecord{v.history.floor, uint64(len(v.history.changes))})
	for i := range v.history.changes {
		sw.put(codeChange, &v.history.changes[i])
	}
}

// snapshotWriter does nothing after its first error.
type snapshotWriter struct {
	w   *bufio.Writer
	sum hash.Hash32 // checksum of the bytes that w has flushed
	enc *encoder
	err error
}

func (sw *snapshotWriter) write(p []byte) {
	if sw.err == nil {
		_, sw.err = sw.w.Write(p)
	}
}

func (sw *snapshotWriter) flush() {
	if sw.err == nil {
		sw.err = sw.w.Flush()
	}
}

// put writes one record.
func (sw *snapshotWriter) put[T any](code func(coder, *T), record *T) {
	if sw.err != nil {
		return
	}
	sw.enc.buf.Reset()
	code(sw.enc, record)
	sw.err = sw.enc.err
	if sw.err == nil {
		sw.write(binary.AppendUvarint(sw.w.AvailableBuffer(), uint64(sw.enc.buf.Len())))
		sw.write(sw.enc.buf.Bytes())
	}
}

func (sw *snapshotWriter) finish() error {
	sw.flush()
	sw.write(sw.sum.Sum(nil))
	sw.flush()
	if sw.err != nil {
		return fmt.Errorf("fsm: write snapshot: %w", sw.err)
	}
	return nil
}

func (v *View) persistDocuments(sw *snapshotWriter) {
	sw.put(codeCount, new(uint64(v.documents.len())))
	for _, d := range v.documents.all() {
		sw.put(codeDocument, d)
	}
}

func (v *View) persistTopics(sw *snapshotWriter, cursor func(coder, *Cursor)) {
	sw.put(codeTopicsHead, &topicsHead{uint64(v.topics.len()), uint64(v.eventIDs.latest.len() + v.eventIDs.olderCount), v.eventIDs.last, uint64(v.full.len())})
	for _, t := range v.topics.all() {
		sw.put(codeTopic, &topicRecord{*t, uint64(t.segments.len()), uint64(t.cursors.len())})
		for _, s := range t.segments.all() {
			sw.put(codeSegment, s)
		}
		for _, c := range t.cursors.all() {
			sw.put(cursor, c)
		}
	}
	for id := range v.eventIDs.all() {
		sw.put(codeEventID, &id)
	}
	for id := range v.full.all() {
		sw.put(codeID, &id)
	}
}
