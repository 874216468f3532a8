// Package audit writes a log of who changed what and who was refused, in which a missing line
// shows.
//
// The log has a JSON object in each line.  Its last field, "chain", is the SHA-256 of the chain of
// the line before, as text, and of the line itself without that field: everything up to `,"chain"`.
// The first line of all follows an empty chain.  A line of a later format has the field "version".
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

	"github.com/pyro-cluster/pyro-cluster/internal/versions"
)

// Record is a line of the log, without its chain.
type Record struct {
	Number uint64    `json:"number"` // of the line, from 1
	Time   time.Time `json:"time"`
	// Event is "started", "refused", "allowed" for what administrators do, "lost", or what happened
	// to a name, a member, a node or the rules.
	Event  string `json:"event"`
	Who    string `json:"who,omitempty"`    // name and address of the caller
	Action string `json:"action,omitempty"` // what the caller wanted to do, as rules call it
	Name   string `json:"name,omitempty"`
	URI    string `json:"uri,omitempty"`
	Reason string `json:"reason,omitempty"`
	Count  int    `json:"count,omitempty"` // of events that have no line of their own
	// Revision is that of the latest change of the registry that the log has.
	Revision uint64 `json:"revision"`
}

// formatVersion is that of the lines.
const formatVersion = 1

const (
	maxQueued    = 100_000         // records that wait to be written; more are counted
	maxRefusals  = 100             // in each flushEvery; more are counted
	flushEvery   = time.Second     // at the latest
	maxLineBytes = 1 << 20         // of a line that is read
	maxTextBytes = 1024            // of a text in a record; callers may send names of many megabytes
	chainField   = `,"chain":"`    // begins the last field of a line
	chainBytes   = sha256.Size * 2 // in hexadecimal digits
)

// Log appends records to a file.  It is safe for concurrent use, and nobody waits for the disk.
//
// A program such as logrotate may move the file away.  The log goes on in a new one then, whose
// first line follows the last one of the old file.
type Log struct {
	path string
	log  *slog.Logger
	wake chan struct{}
	done chan struct{}
	wait sync.WaitGroup

	mu       sync.Mutex // guards what follows
	queue    []Record
	lost     int // records that have no line, of which the next flush tells
	refusals int // since the last flush
	revision uint64

	// These belong to the goroutine that writes.
	file    *os.File
	number  uint64
	chain   string
	failing bool // the latest records could not be written
}

// Open opens a log, or begins one.  A last line that was not written to its end is removed, and the
// next one says so.  The caller closes the log.
func Open(path string, log *slog.Logger) (*Log, error) {
	l := &Log{path: path, log: log, wake: make(chan struct{}, 1), done: make(chan struct{})}
	if err := l.open(); err != nil {
		return nil, fmt.Errorf("audit log: %w", err)
	}
	last, torn, err := l.last()
	if err != nil {
		l.file.Close()
		return nil, fmt.Errorf("audit log: %s: %w", path, err)
	}
	l.revision = last.Revision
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

// last reads the last whole line, and removes what is behind it.  It changes no file that it refuses.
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
	if torn = int64(len(tail) - end); torn > 0 {
		err = l.file.Truncate(size - torn)
	}
	return r, torn, err
}

// Revision returns that of the latest change that the log has.  Changes up to it may come again
// after a restart, and are to be left out.
func (l *Log) Revision() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.revision
}

// Add has a record written soon.  Time is now unless it is set.  Of refusals, which strangers can
// cause, some are only counted when there are many.
func (l *Log) Add(r Record) {
	if r.Time.IsZero() {
		r.Time = time.Now()
	}
	for _, text := range []*string{&r.Who, &r.Name, &r.URI, &r.Reason} {
		if n := len(*text); n > maxTextBytes {
			*text = fmt.Sprintf("%s… (%d bytes)", (*text)[:maxTextBytes], n)
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.revision = max(l.revision, r.Revision)
	r.Revision = l.revision
	if r.Event == "refused" {
		l.refusals++
	}
	if len(l.queue) >= maxQueued || r.Event == "refused" && l.refusals > maxRefusals {
		l.lost++
		return
	}
	l.queue = append(l.queue, r)
	select {
	case l.wake <- struct{}{}:
	default:
	}
}

// Close writes what waits, and closes the file.
func (l *Log) Close() error {
	close(l.done)
	l.wait.Wait()
	return errors.Join(l.file.Sync(), l.file.Close())
}

func (l *Log) run() {
	tick := time.NewTicker(flushEvery)
	defer tick.Stop()
	for {
		ending := false
		select {
		case <-l.wake:
		case <-tick.C:
			l.follow()
			l.take(true)
			continue
		case <-l.done:
			ending = true
		}
		l.take(ending)
		if ending {
			return
		}
	}
}

// take writes what waits.  At the end of a period it tells how many records were lost, too.
func (l *Log) take(period bool) {
	l.mu.Lock()
	records := l.queue
	l.queue = nil
	if period {
		if l.lost > 0 {
			records = append(records, Record{Time: time.Now(), Event: "lost", Count: l.lost, Revision: l.revision, Reason: "too many at once, or the file could not be written"})
		}
		l.lost, l.refusals = 0, 0
	}
	l.mu.Unlock()
	if len(records) == 0 {
		return
	}
	err := l.write(records)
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
		body = body[:len(body)-1] // without the brace, which comes after the chain
		chain = next(chain, body)
		out.Write(body)
		out.WriteString(chainField + chain + "\"}\n")
	}
	n, err := l.file.Write(out.Bytes())
	if err == nil {
		l.number, l.chain = number, chain
		return nil
	}
	if info, statErr := l.file.Stat(); n > 0 && statErr == nil { // the disk is full
		err = errors.Join(err, l.file.Truncate(info.Size()-int64(n)))
	}
	return err
}

// next returns the chain of a line, given without it.
func next(chain string, body []byte) string {
	h := sha256.New()
	io.WriteString(h, chain)
	h.Write(body)
	return hex.EncodeToString(h.Sum(nil))
}

// follow begins a new file if somebody has moved the old one away.
func (l *Log) follow() {
	own, err := l.file.Stat()
	if err != nil {
		return
	}
	there, err := os.Stat(l.path)
	if err == nil && os.SameFile(own, there) || err != nil && !errors.Is(err, fs.ErrNotExist) {
		return
	}
	old := l.file
	if err := l.open(); err != nil {
		l.file = old
		l.log.Error("the audit log cannot be opened again", "error", err)
		return
	}
	old.Close()
}

var errNoLine = errors.New("this is no line of an audit log")

// parseLine reads a line into r, and returns what split does.
func parseLine(line []byte, r *Record) (body []byte, chain string, err error) {
	if err := versions.CheckJSON(line, formatVersion); err != nil {
		return nil, "", err
	}
	if body, chain, err = split(line); err != nil {
		return nil, "", err
	}
	return body, chain, json.Unmarshal(body, r)
}

// split divides a line into what the chain is made of, as JSON, and the chain.
func split(line []byte) (body []byte, chain string, err error) {
	at := len(line) - len(chainField) - chainBytes - len(`"}`)
	if at < 1 || !bytes.HasPrefix(line[at:], []byte(chainField)) || !bytes.HasSuffix(line, []byte(`"}`)) {
		return nil, "", errNoLine
	}
	return append(bytes.Clone(line[:at]), '}'), string(line[at+len(chainField) : len(line)-2]), nil
}
