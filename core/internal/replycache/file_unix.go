//go:build linux || darwin || freebsd || netbsd || openbsd || dragonfly

package replycache

import (
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

// file is a table in a directory.
type file struct {
	*memory
	f    *os.File // holds the lock of the owner
	path string

	// First and latest time of the current series of queries while the owner is alive.
	asked, last time.Time
}

const (
	suffix    = ".answers"
	newSuffix = ".new" // marks a file whose header is not written yet

	pieceBytes = 1 << 20 // disk space is allocated in pieces of this size
)

func pathOf(dir string, id [16]byte) string {
	return filepath.Join(dir, hex.EncodeToString(id[:])+suffix)
}

// createFile makes a table, whose owner is this process.
func createFile(dir string, id [16]byte, size int) (_ *file, err error) {
	path := pathOf(dir, id)
	f, err := os.OpenFile(path+newSuffix, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			f.Close()
			os.Remove(path + newSuffix)
			err = fmt.Errorf("%s: %w", path, err)
		}
	}()
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		return nil, err
	}
	if err := f.Truncate(int64(size)); err != nil {
		return nil, err
	}
	t := &file{f: f, path: path}
	for i := range headPieces {
		if err := t.reserve(i); err != nil {
			return nil, err
		}
	}
	if t.memory, err = mapFile(f, size); err != nil {
		return nil, err
	}
	h := t.header()
	h.magic, h.id, h.size = magic, id, uint64(size)
	h.heartbeat.Store(time.Now().UnixNano())
	return t, os.Rename(path+newSuffix, path)
}

// checkDir returns an error unless dir is a directory.
func checkDir(dir string) error {
	info, err := os.Stat(dir)
	if err == nil && !info.IsDir() {
		err = fmt.Errorf("%s is no directory", dir)
	}
	return err
}

func mapFile(f *os.File, size int) (*memory, error) {
	data, err := syscall.Mmap(int(f.Fd()), 0, size, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_SHARED)
	if err != nil {
		return nil, fmt.Errorf("mmap: %w", err)
	}
	return mapped(data), nil
}

var zeros [pieceBytes]byte

// reserve allocates disk space for a piece by writing zeros, so the piece must not be in use yet.
func (t *file) reserve(piece int) error {
	info, err := t.f.Stat()
	if err != nil {
		return err
	}
	start := int64(piece) * pieceBytes
	_, err = t.f.WriteAt(zeros[:min(pieceBytes, info.Size()-start)], start)
	return err
}

// openFile maps the table of another process, which may have exited.
func openFile(dir string, id [16]byte) (*file, error) {
	f, err := os.OpenFile(pathOf(dir, id), os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	t, err := readFile(f)
	if err == nil && t.header().id != id {
		err = errors.New("another table")
	}
	if err != nil {
		f.Close()
		return nil, err
	}
	return t, nil
}

func readFile(f *os.File) (*file, error) {
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	if info.Size() < headBytes || info.Size() > headBytes+maxBytes {
		return nil, fmt.Errorf("%s: no table of answers", f.Name())
	}
	m, err := mapFile(f, int(info.Size()))
	if err != nil {
		return nil, err
	}
	if h := m.header(); h.magic != magic || h.size != uint64(info.Size()) {
		return nil, fmt.Errorf("%s: no table of answers", f.Name())
	}
	return &file{memory: m, f: f, path: f.Name()}, nil
}

// isDead reports whether the owner has ended.
func (t *file) isDead() bool {
	fd := int(t.f.Fd())
	if syscall.Flock(fd, syscall.LOCK_SH|syscall.LOCK_NB) != nil {
		return false
	}
	syscall.Flock(fd, syscall.LOCK_UN)
	return true
}

// unreachableAfter is how long clients may keep asking about a live owner's call before it is
// treated as hung: they evidently cannot reach it.
const unreachableAfter = time.Second

// answersFor reports whether this process must answer in the owner's place, because the owner is
// fenced, dead, hung or unreachable.
func (t *file) answersFor() bool {
	if t.header().fence.Load() != 0 || t.isDead() {
		return true
	}
	now := time.Now()
	if now.Sub(t.last) > unreachableAfter {
		t.asked = now
	}
	t.last = now
	return now.UnixNano()-t.header().heartbeat.Load() > int64(hangsAfter) || now.Sub(t.asked) > unreachableAfter
}

// ask is [Store.Ask] for a call of another process.  If that process hangs, ask fences it, so that
// it starts no more calls in this table.  If it is alive, it may still run the call.
func (t *file) ask(id ID) Answer {
	if !t.answersFor() {
		if a := t.look(id); a.State != NeverRuns {
			return a
		}
		return Answer{State: Running}
	}
	// The fence must be set before the lookup.  Otherwise the owner could start the call just after
	// it was reported as never running.
	t.header().fence.Store(1)
	a := t.look(id)
	if a.State == Running {
		a.State = Suspended
	}
	return a
}

func (t *file) look(id ID) Answer {
	slot, number := splitCall(id.Call)
	e := t.entry(id.session)
	if e.session.Load() != id.session {
		return Answer{State: Forgotten}
	}
	a := Answer{State: NeverRuns}
	r := t.record(e, slot)
	if r != nil {
		a = t.read(r, number)
	}
	if a.State == Running && t.isDead() {
		// Read again, because the owner may have finished the call just before it died.
		a = t.read(r, number)
		if a.State == Running {
			a.State = Interrupted
		}
	}
	if e.session.Load() != id.session {
		return Answer{State: Forgotten} // the owner evicted the session during the read
	}
	return a
}

// isOver reports whether the owner has been dead for longer than the retention time.
func (t *file) isOver() bool {
	h, now := t.header(), time.Now().Unix()
	if !t.isDead() {
		return false
	}
	h.died.CompareAndSwap(0, now)
	return now > h.died.Load()+h.keep.Load()
}

func (t *file) close() { t.f.Close() }

func (t *file) remove() {
	os.Remove(t.path)
	t.f.Close()
}

// sweepFiles removes the tables of processes that died long ago.
func sweepFiles(dir string) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return
	}
	for _, e := range entries {
		path := filepath.Join(dir, e.Name())
		if strings.HasSuffix(path, suffix+newSuffix) {
			if info, err := e.Info(); err == nil && time.Since(info.ModTime()) > time.Minute { // its owner died while it made the file
				os.Remove(path)
			}
			continue
		}
		if !strings.HasSuffix(path, suffix) {
			continue
		}
		f, err := os.OpenFile(path, os.O_RDWR, 0)
		if err != nil {
			continue
		}
		if t, err := readFile(f); err == nil && t.isOver() {
			os.Remove(path)
		}
		f.Close()
	}
}
