package replycache

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"sync"
	"time"
)

// Options set up a [Store].
type Options struct {
	// Dir is the directory for the table; empty means that it is in the memory of the process
	// alone.
	Dir string
	// MaxBytes bounds the memory for the answers of one table; zero means 64 MiB.
	MaxBytes int
}

const (
	defaultMaxBytes = 64 << 20
	minBytes        = 1 << 20
	maxBytes        = 1 << 30

	// maxKeep limits the retention that a client can ask for.
	maxKeep = time.Hour
)

// Store is a daemon's reply cache.
type Store struct {
	opts Options

	mu      sync.Mutex // guards what follows, and tables and sessions unless their comments say otherwise
	tables  map[[16]byte]*table
	current *table             // the table for new sessions; nil before the first
	others  map[[16]byte]*file // tables of other processes that were read
	swept   time.Time
	closed  bool
}

// NewStore returns a store. Its first table is made for the first session.
func NewStore(opts Options) (*Store, error) {
	if opts.Dir != "" {
		if err := checkDir(opts.Dir); err != nil {
			return nil, err
		}
	}
	opts.MaxBytes = min(max(cmp.Or(opts.MaxBytes, defaultMaxBytes), minBytes), maxBytes) &^ (pageBytes - 1)
	return &Store{opts: opts, tables: make(map[[16]byte]*table), others: make(map[[16]byte]*file)}, nil
}

// table is a table that this process owns.
type table struct {
	*memory
	id          [16]byte
	file        *file // nil if it is in the memory of the process alone
	pages       *pages
	ready       []bool // pieces of the file that have blocks on the disk
	sessions    map[uint64]*Session
	freeEntries []uint64 // the last session id of each free entry
	fresh       uint64   // first entry that was never used
	evictable   evictionQueue
}

// Open begins a session.  keep is how long its answers are kept after its end.
func (s *Store) Open(keep time.Duration) (*Session, error) {
	keep = min(max(keep, 0), maxKeep)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return nil, errors.New("closed")
	}
	s.sweepLocked(false)
	if s.current == nil || s.current.header().fence.Load() != 0 {
		t, err := s.newTable()
		if err != nil {
			return nil, err
		}
		s.current, s.tables[t.id] = t, t
	}
	t := s.current
	hasFreeEntry := len(t.freeEntries) > 0 || t.fresh < maxSessions
	if !hasFreeEntry && !t.evictEndedSessionLocked() {
		return nil, ErrFull
	}
	id := t.fresh
	if n := len(t.freeEntries); n > 0 {
		id, t.freeEntries = t.freeEntries[n-1], t.freeEntries[:n-1]
	} else {
		t.fresh++
	}
	id += maxSessions // same entry, new session id
	session := &Session{Token: Token{table: t.id, session: id, shared: t.file != nil}, store: s, table: t, entry: t.entry(id), keep: keep}
	t.sessions[id] = session
	session.entry.session.Store(id)
	h := t.header()
	h.keep.Store(max(h.keep.Load(), int64(keep/time.Second)+1))
	return session, nil
}

func (s *Store) newTable() (*table, error) {
	t := &table{pages: newPages(uint32(s.opts.MaxBytes / pageBytes)), sessions: make(map[uint64]*Session)}
	rand.Read(t.id[:])
	size := headBytes + s.opts.MaxBytes
	if s.opts.Dir == "" {
		t.memory = newMemory(size)
		return t, nil
	}
	f, err := createFile(s.opts.Dir, t.id, size)
	if err != nil {
		return nil, err
	}
	t.file, t.memory = f, f.memory
	t.ready = make([]bool, (size+pieceBytes-1)/pieceBytes)
	// createFile has reserved these pieces.  Reserving one again would erase the entries in it.
	for i := range headPieces {
		t.ready[i] = true
	}
	return t, nil
}

// takeLocked returns a block of n pages; 0 if there is none.
func (t *table) takeLocked(n uint32) (page uint32, b []byte) {
	page = t.pages.take(n)
	if page == 0 {
		return 0, nil
	}
	if t.file != nil && !t.prepare(page, n) {
		t.pages.give(page, n)
		return 0, nil
	}
	return page, t.block(page, n)
}

// prepare allocates disk space for a block.  Without it, a write to the mapping would kill the
// process when the disk is full.
func (t *table) prepare(page, n uint32) bool {
	start := headBytes + int(page-1)*pageBytes
	for i := start / pieceBytes; i <= (start+int(n)*pageBytes-1)/pieceBytes; i++ {
		if !t.ready[i] {
			if t.file.reserve(i) != nil {
				return false
			}
			t.ready[i] = true
		}
	}
	return true
}

// dropLocked frees the block for large answers of a record.
func (t *table) dropLocked(r *record) {
	if r.page != 0 {
		t.pages.give(r.page, r.pages)
		r.page, r.pages = 0, 0
		t.evictable.remove(r)
	}
}

// sweepEvery is the least interval between searches for expired sessions.
const sweepEvery = time.Second

// sweepLocked removes expired sessions, and old tables that have become empty.
func (s *Store) sweepLocked(now bool) {
	t := time.Now()
	if !now && t.Sub(s.swept) < sweepEvery {
		return
	}
	s.swept = t
	for _, table := range s.tables {
		for _, session := range table.sessions {
			if !session.until.IsZero() && t.After(session.until) {
				table.forgetLocked(session)
			}
		}
		if table != s.current && len(table.sessions) == 0 {
			s.removeLocked(table)
		}
	}
}

func (t *table) forgetLocked(s *Session) {
	// The entry is cleared before its blocks are freed.  Otherwise another process could read reused
	// memory as this session's replies.
	s.entry.session.Store(0)
	for block := range s.blocks {
		first := s.blocks[block].Load()
		if first == nil {
			continue
		}
		n := pagesOf(block)
		for i := range uint(n) * firstSlots {
			t.dropLocked(recordAt(first, i))
		}
		t.pages.give(s.entry.blocks[block].Swap(0), n)
	}
	t.evictable.remove(s)
	delete(t.sessions, s.session)
	t.freeEntries = append(t.freeEntries, s.session)
}

func (s *Store) removeLocked(t *table) {
	delete(s.tables, t.id)
	if t.file != nil {
		t.file.remove()
	}
}

// Ask returns what became of a call. The answer is final, unless it is Running or Elsewhere.
func (s *Store) Ask(id ID) Answer {
	s.mu.Lock()
	defer s.mu.Unlock()
	if t := s.tables[id.table]; t != nil {
		session := t.sessions[id.session]
		if session == nil {
			return Answer{State: Forgotten}
		}
		return session.askLocked(id.Call)
	}
	if s.opts.Dir == "" || !id.shared {
		return Answer{State: Elsewhere}
	}
	f := s.others[id.table]
	if f == nil {
		var err error
		if f, err = openFile(s.opts.Dir, id.table); err != nil {
			return Answer{State: Elsewhere}
		}
		s.others[id.table] = f
	}
	return f.ask(id)
}

const (
	// runEvery is how often Run sweeps.
	runEvery = 10 * time.Second
	// heartbeatEvery is how often the owner of a file writes its heartbeat.
	heartbeatEvery = 50 * time.Millisecond
	// hangsAfter is the age of a heartbeat at which others answer for the owner.  Clients with a
	// short SilenceTimeout ask after 200 ms.
	hangsAfter = 150 * time.Millisecond
)

// Run sweeps and writes heartbeats until ctx ends.
func (s *Store) Run(ctx context.Context) {
	every := runEvery
	if s.opts.Dir != "" {
		every = heartbeatEvery
	}
	tick := time.NewTicker(every)
	defer tick.Stop()
	swept := time.Now()
	for {
		select {
		case now := <-tick.C:
			s.heartbeat(now)
			if now.Sub(swept) >= runEvery {
				s.Sweep()
				swept = now
			}
		case <-ctx.Done():
			return
		}
	}
}

func (s *Store) heartbeat(now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.current != nil {
		s.current.header().heartbeat.Store(now.UnixNano())
	}
}

// Sweep removes expired sessions and files.
func (s *Store) Sweep() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sweepLocked(true)
	if s.opts.Dir == "" {
		return
	}
	for id, f := range s.others {
		if f.isOver() {
			f.close()
			delete(s.others, id)
		}
	}
	sweepFiles(s.opts.Dir)
}

// Close is called when no call runs any more. Tables with answers that clients may still ask for
// stay in the directory.
func (s *Store) Close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	s.sweepLocked(true)
	for _, t := range s.tables {
		if len(t.sessions) == 0 {
			s.removeLocked(t)
		} else if t.file != nil {
			t.file.close()
		}
	}
	for _, f := range s.others {
		f.close()
	}
	clear(s.tables)
	clear(s.others)
	s.current = nil
}
