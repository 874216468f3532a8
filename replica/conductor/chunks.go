package conductor

import (
	"encoding/binary"
	"sync"
	"time"
)

// maxChunkBytes bounds a part of a long answer.
const maxChunkBytes = 400 << 10

// chunkedReplies are those of which another node still has to fetch a part.
type chunkedReplies struct {
	mu   sync.Mutex // guards what follows
	last uint64
	all  map[uint64][]byte
}

// chunkTTL is for how long they are kept.
const chunkTTL = 10 * time.Second

// keep returns the first part of an answer, and an id if there is more.
func (l *chunkedReplies) keep(answer []byte) (id uint64, first []byte) {
	if len(answer) <= maxChunkBytes {
		return 0, answer
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.all == nil {
		l.all = make(map[uint64][]byte)
	}
	l.last++
	id = l.last
	l.all[id] = answer
	time.AfterFunc(chunkTTL, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.all, id)
	})
	return id, answer[:maxChunkBytes]
}

// rest returns the next part of an answer from an offset on.
func (l *chunkedReplies) rest(id uint64, offset []byte) ([]byte, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	answer := l.all[id]
	from, used := binary.Uvarint(offset)
	if used <= 0 || from >= uint64(len(answer)) {
		return nil, false
	}
	return answer[from:min(from+maxChunkBytes, uint64(len(answer)))], true
}
