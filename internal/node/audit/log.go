// Package audit writes and verifies a tamper-evident log of who changed what and who was refused.
//
// The log has one JSON object per line, and the lines form a hash chain.  The last field, "chain", is
// the SHA-256 of the previous line's chain, as text, followed by this line up to `,"chain"`.  The first
// line follows an empty chain.  A line in a later format has the field "version".
package audit

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/versions"
)

// Record is a line of the log, without its chain.
type Record struct {
	Number uint64    `json:"number"` // line number, from 1
	Time   time.Time `json:"time"`
	// Event is "started", "rotated", "refused", "allowed" (an administrator's action), "lost",
	// "succeeded" or "failed" (an Operation), or "login failed".
	// Other values name a change to a name, a member, a node or the ACL.
	Event  string `json:"event"`
	Who    string `json:"who,omitempty"`    // name and address of the caller
	Action string `json:"action,omitempty"` // the ACL action that the caller attempted
	// Operation is the method that has succeeded or failed, such as "Pyro.Cluster.drain".  Name is
	// its target, and Arguments has the other arguments that matter.
	Operation string `json:"operation,omitempty"`
	Name      string `json:"name,omitempty"`
	Arguments string `json:"arguments,omitempty"`
	URI       string `json:"uri,omitempty"`
	Reason    string `json:"reason,omitempty"`
	Count     int    `json:"count,omitempty"` // number of events that were dropped
	// Revision is the latest registry revision that the log has recorded.
	Revision uint64 `json:"revision"`
	// Cluster is the id of the cluster that Revision belongs to.
	//
	// Stored data: lines of releases up to 0.7 lack it.
	Cluster string `json:"cluster,omitempty"`
}

// The events that the node adds by itself.
const (
	Succeeded   = "succeeded"
	Failed      = "failed"
	LoginFailed = "login failed"
)

// maxPerPeriod limits the events that a caller without any permission can cause.  Each has its own
// limit, so that a flood of one kind hides no other.
var maxPerPeriod = map[string]int{"refused": maxRefusals, Failed: maxRefusals, LoginFailed: 10}

// formatVersion is the version of the line format.
const formatVersion = 1

const (
	maxQueued    = 100_000         // records in the queue; further ones are only counted
	maxRefusals  = 100             // refusals per flushEvery; further ones are only counted
	flushEvery   = time.Second     // interval of the checks for rotation and for lost records
	maxLineBytes = 1 << 20         // longest line that is read
	maxTextBytes = 1024            // longest string in a record; callers may send names of many megabytes
	chainField   = `,"chain":"`    // begins the last field of a line
	chainBytes   = sha256.Size * 2 // length of a hash in hexadecimal digits
)

// Log appends records to a file, asynchronously.  It is safe for concurrent use.
//
// If a program such as logrotate moves the file away, the log continues the chain in a new file.
// If that happens while the node is down, a new chain begins, and the two must be verified separately.
type Log struct {
	path        string
	lastWritten time.Time // of the file's last line before this start
	log         *slog.Logger
	wake        chan struct{}
	done        chan struct{}
	wait        sync.WaitGroup

	mu       sync.Mutex // guards what follows
	queue    []Record
	lost     int            // dropped records, which the next flush reports
	limited  map[string]int // how often each event of maxPerPeriod has occurred in the current period
	revision uint64
	cluster  string // the cluster that revision belongs to; empty if it is unknown

	// These belong to the writer goroutine.
	file    *os.File
	number  uint64
	chain   string
	failing bool // the latest records could not be written
}

// Open opens or creates a log.  It truncates a torn last line, and records that.  The caller closes the
// log.
func Open(path string, log *slog.Logger) (*Log, error) {
	l := &Log{path: path, limited: map[string]int{}, log: log, wake: make(chan struct{}, 1), done: make(chan struct{})}
	if err := l.open(); err != nil {
		return nil, fmt.Errorf("audit log: %w", err)
	}
	last, torn, err := l.last()
	if err != nil {
		l.file.Close()
		return nil, fmt.Errorf("audit log: %s: %w", path, err)
	}
	l.revision, l.cluster, l.lastWritten = last.Revision, last.Cluster, last.Time
	started := Record{Event: "started"}
	if torn > 0 {
		started.Reason = fmt.Sprintf("the last %d bytes were no whole line, and are gone", torn)
	}
	l.Add(started)
	l.wait.Go(l.run)
	return l, nil
}

func (l *Log) open() (err error) {
	l.file, err = os.OpenFile(l.path, os.O_RDWR|os.O_CREATE|os.O_APPEND, 0o600)
	return err
}

// last reads the last complete line, and truncates the file after it.  It does not modify a file that
// it refuses.
func (l *Log) last() (r Record, torn int64, err error) {
	size, err := l.file.Seek(0, io.SeekEnd)
	if err != nil {
		return r, 0, err
	}
	start := max(0, size-2*maxLineBytes)
	tail := make([]byte, size-start)
	if _, err := l.file.ReadAt(tail, start); err != nil && err != io.EOF {
		return r, 0, err
	}
	end := bytes.LastIndexByte(tail, '\n') + 1
	switch {
	case end > 0:
		_, l.chain, err = parseLine(tail[bytes.LastIndexByte(tail[:end-1], '\n')+1:end-1], &r)
	case start > 0:
		err = errors.New("it is too long")
	case len(tail) > 0 && tail[0] != '{' && tail[0] != 0: // a power cut may leave zeros
		err = errNoLine
	}
	if err != nil {
		return r, 0, fmt.Errorf("the last line: %w", err)
	}
	l.number = r.Number
	torn = int64(len(tail) - end)
	if torn > 0 {
		err = l.file.Truncate(size - torn)
	}
	return r, torn, err
}

// Revision returns the latest registry revision in the log.  Changes up to it may be replayed after a
// restart, and must be skipped.
func (l *Log) Revision() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.revision
}

// Add queues a record.  A zero Time means now.  Refusals, failures and failed logins
// are rate-limited, and the excess is only counted.
func (l *Log) Add(r Record) {
	if r.Time.IsZero() {
		r.Time = time.Now()
	}
	for _, text := range []*string{&r.Who, &r.Name, &r.Arguments, &r.URI, &r.Reason} {
		if n := len(*text); n > maxTextBytes {
			*text = fmt.Sprintf("%s… (%d bytes)", (*text)[:maxTextBytes], n)
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.revision = max(l.revision, r.Revision)
	r.Revision, r.Cluster = l.revision, l.cluster
	limit, isLimited := maxPerPeriod[r.Event]
	if isLimited {
		l.limited[r.Event]++
	}
	if len(l.queue) >= maxQueued || (isLimited && l.limited[r.Event] > limit) {
		l.lost++
		return
	}
	l.queue = append(l.queue, r)
	select {
	case l.wake <- struct{}{}:
	default:
	}
}

// Close flushes the queue and closes the file.
func (l *Log) Close() error {
	close(l.done)
	l.wait.Wait()
	return errors.Join(l.file.Sync(), l.file.Close())
}

func (l *Log) run() {
	tick := time.NewTicker(flushEvery)
	defer tick.Stop()
	for {
		select {
		case <-l.wake:
			l.take(false)
		case <-tick.C:
			l.endPeriod()
		case <-l.done:
			l.endPeriod()
			return
		}
	}
}

// endPeriod reopens a rotated file and flushes the queue.  It never leaves the file empty, since
// [Open] takes the chain and the revision from the last line.
func (l *Log) endPeriod() {
	l.take(true)
	if info, err := l.file.Stat(); err == nil && info.Mode().IsRegular() && info.Size() == 0 && !l.failing {
		l.Add(Record{Event: "rotated"})
		l.take(false)
	}
}

// take flushes the queue.  At the end of a period it also records how many records were dropped.
func (l *Log) take(period bool) {
	l.mu.Lock()
	records := l.queue
	l.queue = nil
	if period {
		if l.lost > 0 {
			records = append(records, Record{Time: time.Now(), Event: "lost", Count: l.lost, Revision: l.revision, Cluster: l.cluster, Reason: "too many at once, or the file could not be written"})
		}
		l.lost = 0
		clear(l.limited)
	}
	l.mu.Unlock()
	// logrotate may compress and delete the moved file at once, so no record may go there.
	err := l.follow()
	if err != nil && period { // an error for each record would flood the node's log
		l.log.Error("the audit log cannot be opened again", "error", err)
	}
	if len(records) == 0 {
		return
	}
	err = l.write(records)
	if err != nil {
		l.mu.Lock()
		for _, r := range records {
			l.lost += max(r.Count, 1)
		}
		l.mu.Unlock()
		if !l.failing {
			l.log.Error("the audit log cannot be written", "error", err)
		}
	}
	l.failing = err != nil
}

// write writes all records or, if there is an error, none.
func (l *Log) write(records []Record) error {
	number, chain := l.number, l.chain
	var out bytes.Buffer
	for _, r := range records {
		number++
		r.Number = number
		body, err := json.Marshal(r)
		if err != nil {
			return err
		}
		body = body[:len(body)-1] // drop the closing brace, which goes after the chain
		chain = next(chain, body)
		out.Write(body)
		out.WriteString(chainField + chain + "\"}\n")
	}
	n, err := l.file.Write(out.Bytes())
	if err == nil {
		l.number, l.chain = number, chain
		return nil
	}
	if info, statErr := l.file.Stat(); n > 0 && statErr == nil { // undo a partial write, as on a full disk
		err = errors.Join(err, l.file.Truncate(info.Size()-int64(n)))
	}
	return err
}

// next returns the hash of a line, given the previous hash and the line without its chain field.
func next(chain string, body []byte) string {
	h := sha256.New()
	io.WriteString(h, chain)
	h.Write(body)
	return hex.EncodeToString(h.Sum(nil))
}

// createGrace is the time that logrotate gets to create the new file.  If the node were first, logrotate
// would move that file aside with its records.
const createGrace = 100 * time.Millisecond

// follow reopens the path if the file was rotated.  If that fails, the old file stays in use.
func (l *Log) follow() error {
	if !l.isRotated() {
		return nil
	}
	time.Sleep(createGrace)
	old := l.file
	if err := l.open(); err != nil {
		l.file = old
		return err
	}
	if err := errors.Join(old.Sync(), old.Close()); err != nil {
		l.log.Error("the rotated audit log cannot be flushed", "error", err)
	}
	return nil
}

// isRotated reports whether the path is known to lead to another file than the open one, or to none.
func (l *Log) isRotated() bool {
	own, err := l.file.Stat()
	if err != nil {
		return false
	}
	there, err := os.Stat(l.path)
	if err != nil {
		return errors.Is(err, fs.ErrNotExist)
	}
	return !os.SameFile(own, there)
}

var errNoLine = errors.New("this is no line of an audit log")

// parseLine decodes a line into r, and returns its body and hash as split does.
func parseLine(line []byte, r *Record) (body []byte, chain string, err error) {
	if err := versions.CheckJSON(line, formatVersion); err != nil {
		return nil, "", err
	}
	if body, chain, err = split(line); err != nil {
		return nil, "", err
	}
	return body, chain, json.Unmarshal(body, r)
}

// split separates a line into its record, as JSON, and its hash.
func split(line []byte) (body []byte, chain string, err error) {
	at := len(line) - len(chainField) - chainBytes - len(`"}`)
	if at < 1 || !bytes.HasPrefix(line[at:], []byte(chainField)) || !bytes.HasSuffix(line, []byte(`"}`)) {
		return nil, "", errNoLine
	}
	return append(bytes.Clone(line[:at]), '}'), string(line[at+len(chainField) : len(line)-2]), nil
}
