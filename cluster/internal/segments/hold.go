package segments

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

const (
	// holdIdle is how long files stay pinned for a backup that makes no progress.
	holdIdle = 5 * time.Minute
	// repairWithin is how long a backup waits for a segment that this node lacks.  The timeout of
	// its client is less than twice that.
	repairWithin = 5 * time.Second
	repairPause  = 200 * time.Millisecond // pause between repair attempts
	loadBytes    = 1 << 20                // size of Load's read buffer
)

// Lost is a range of events that no node has any more.
type Lost struct {
	Topic string `json:"topic"`
	First uint64 `json:"first"` // First and Last are event offsets, inclusive
	Last  uint64 `json:"last"`
}

// Held pins the events of one moment for a backup.  What the state removes meanwhile stays on disk:
// a backup with a replicated object's old snapshot but without the calls after it would be useless.
//
// Only this node's files are pinned.  A full node gets its missing events from its peers, so its backup
// fails if a topic drops those events meanwhile.
type Held struct {
	repairer *Repairer
	release  func()
	idle     *time.Timer // calls release if the backup stalls
}

// Hold pins all events of the state that a later linearizable read returns.
func (r *Repairer) Hold() *Held {
	release := r.Files.hold()
	return &Held{r, release, time.AfterFunc(holdIdle, release)}
}

// hold suspends Delete until release is called.
func (f *Files) hold() (release func()) {
	f.writing.Lock()
	defer f.writing.Unlock()
	f.holds++
	return sync.OnceFunc(func() {
		f.writing.Lock()
		defer f.writing.Unlock()
		f.holds--
		wakeUp(f.Removed)
	})
}

// Release unpins the events.
func (h *Held) Release() {
	h.idle.Stop()
	h.release()
}

// Write writes all events of a state, and releases them.  Each segment is written, in the order of
// the state, as the byte 1 and its content, in one call of w.Write.  A segment that no node has is
// written as the byte 0.
//
// A segment that is damaged on all nodes is reported as lost, but the local copy is still written,
// since most of its events may be good.  Write fails if a node that may have a segment does not
// answer: otherwise an incomplete backup could replace a complete one, although a later attempt might
// succeed.
func (h *Held) Write(ctx context.Context, w io.Writer, v *fsm.View) (lost []Lost, err error) {
	defer h.Release()
	var b []byte
	for t := range v.Topics("") {
		for s := range t.Segments(0) {
			if !h.idle.Reset(holdIdle) {
				return nil, fmt.Errorf("segments: nobody took events for %v, so they are not kept any more", holdIdle)
			}
			if uint64(cap(b)) <= s.Bytes {
				b = make([]byte, s.Bytes+1)
			}
			b = b[:s.Bytes+1]
			full, err := h.repairer.readAll(ctx, t.Name, ID{t.Created, s.First}, &s, b[1:])
			if err != nil && !errors.Is(err, ErrLost) {
				return nil, fmt.Errorf("segments: no complete backup now: events %d to %d of topic %q: %w", s.First, s.Last, t.Name, err)
			}
			if err != nil {
				h.repairer.Log.Warn("cluster: a backup lacks events, which no node has any more",
					"topic", t.Name, "first", s.First, "last", s.Last, "err", err)
				lost = append(lost, Lost{t.Name, max(s.First, t.First), s.Last})
			}
			b[0] = 1
			if !full {
				b[0], b = 0, b[:1]
			}
			if _, err := w.Write(b); err != nil {
				return nil, err
			}
		}
	}
	return lost, nil
}

// readAll reads a segment into b, and fetches it from another node if the local copy is missing or
// damaged.  After an error, full reports whether b holds a damaged copy.
func (r *Repairer) readAll(ctx context.Context, topic string, id ID, s *fsm.Segment, b []byte) (full bool, err error) {
	if full, err = r.Files.readAll(id, s, b); err == nil {
		return true, nil
	}
	ctx, cancel := context.WithTimeout(ctx, repairWithin)
	defer cancel()
	for {
		borrowed, failed := r.Borrow(ctx, topic, id, func(node string) error {
			err := r.download(ctx, node, topic, id, []gap{{Span: Span{0, s.Bytes}}}, b)
			if err == nil && crc32.Checksum(b, castagnoli) != s.Sum {
				err = ErrMissing
			}
			return err
		})
		if borrowed {
			return true, nil
		}
		full, err = r.Files.readAll(id, s, b) // a repair that failed may have got some of the events
		switch {
		case err == nil:
			return true, nil
		case errors.Is(failed, ErrLost):
			return full, failed
		case isGone(r.View(), topic, id) && r.Files.InDiskFullMode():
			return full, fmt.Errorf("%w before this node had fetched them: its disk is full, so save the backup at another node", ErrRemoved)
		case isGone(r.View(), topic, id):
			return full, fmt.Errorf("%w before this node had fetched them", ErrRemoved)
		}
		// A connection may have broken, or the other nodes may not have applied the newest events yet.
		if !deadline.Sleep(ctx, repairPause) {
			return full, fmt.Errorf("this node lacks some, and could not fetch them within %v: %w", repairWithin, cmp.Or(failed, err))
		}
	}
}

func (f *Files) readAll(id ID, s *fsm.Segment, b []byte) (full bool, err error) {
	n, err := f.readAt(id, b, 0)
	if err != nil {
		return false, err
	}
	if n == 0 {
		return false, ErrMissing
	}
	if crc32.Checksum(b, castagnoli) != s.Sum {
		return true, errors.New("wrong checksum")
	}
	return true, nil
}

// Load makes the files of a state from what [Held.Write] has written, and returns when they are on
// disk.
func (f *Files) Load(r io.Reader, v *fsm.View) error {
	b := make([]byte, loadBytes)
	for t := range v.Topics("") {
		for s := range t.Segments(0) {
			if _, err := io.ReadFull(r, b[:1]); err != nil {
				return fmt.Errorf("segments: read events of topic %q: %w", t.Name, err)
			}
			if b[0] == 0 {
				continue
			}
			for at := uint64(0); at < s.Bytes; {
				part := b[:min(loadBytes, s.Bytes-at)]
				if _, err := io.ReadFull(r, part); err != nil {
					return fmt.Errorf("segments: read events of topic %q: %w", t.Name, err)
				}
				if err := f.Write([]fsm.Write{{Topic: t.Created, Segment: s.First, Offset: at, Data: part}}); err != nil {
					return err
				}
				at += uint64(len(part))
			}
		}
	}
	return f.Sync()
}
