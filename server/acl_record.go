package server

import (
	"encoding/json"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
)

// aclRecordFile is the file of an aclRecord in the data directory.  It holds a JSON string, so that a
// part of it, as a crash may leave one, is no record.
const aclRecordFile = "configured-acl.json"

// aclRecord remembers across restarts which configured ACL this node has already dealt with: it has
// committed that text, or found it in force or superseded.  An empty text stands for no configured ACL.
// It is safe for concurrent use.
type aclRecord struct {
	path string
	log  *slog.Logger

	mu     sync.Mutex // guards what follows, and the file
	text   string
	exists bool
}

func readACLRecord(dataDir string, log *slog.Logger) *aclRecord {
	r := &aclRecord{path: filepath.Join(dataDir, aclRecordFile), log: log}
	content, err := os.ReadFile(r.path)
	r.exists = err == nil && json.Unmarshal(content, &r.text) == nil
	return r
}

func (r *aclRecord) get() (text string, exists bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.text, r.exists
}

// set only logs a failure, since a node with a full disk must still serve.
func (r *aclRecord) set(text string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.exists && r.text == text {
		return
	}
	r.text, r.exists = text, true
	f, err := os.OpenFile(r.path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err == nil {
		err = errors.Join(json.NewEncoder(f).Encode(text), f.Sync(), f.Close())
	}
	if err != nil {
		r.log.Warn("cannot record the configured ACL; the next start may commit it again", "error", err)
	}
}
