package cluster

import (
	"bytes"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"sync"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/durable"
	"github.com/pyro-cluster/pyro-cluster/internal/flock"
	"github.com/pyro-cluster/pyro-cluster/internal/versions"
)

// What a data directory holds.
const (
	identityFile  = "node.json"
	lockFile      = "LOCK"
	logFile       = "raft.db"
	lastIndexFile = "last-index" // see boltLog
	snapshotDir   = "snapshots"  // made by raft.FileSnapshotStore
	topicsDir     = "topics"     // see the package segments

	identityFormat = 1
	// Names of the log stores in node.json.  Releases know both, so they read the log completely or
	// refuse the directory.
	plainLog     = "boltdb"
	journaledLog = "boltdb+journal"

	maxIdentityBytes = 1 << 20
)

const startAnew = "move the directory away and let the node join anew with an empty one; " +
	"remove its old id from the cluster"

func damaged(path, what string) error {
	return fmt.Errorf("%w: %s: %s: %s", ErrDamaged, path, what, startAnew)
}

// identity is the content of node.json.  It says who this node is, and which cluster it belongs to
// or is about to join.
type identity struct {
	Format     int    `json:"format"`
	ID         string `json:"id"`         // minted when the directory was made
	Log        string `json:"log"`        // kind of the log store
	LogCreated bool   `json:"logCreated"` // if true, a missing log is a damage

	// Incarnations gets one more start each time that the directory is opened, before anything else
	// is done.
	Incarnations lineage `json:"incarnations,omitempty"`

	Cluster string `json:"cluster,omitempty"` // id, once this node has applied it

	// Restored says that the cluster took the place of another one, whose nodes may still be met at
	// addresses of [Options].Join.
	Restored bool `json:"restored,omitempty"`

	// Round counts the promises that this node has given up.  A request for one of them that comes
	// late is refused, since it names an earlier round.
	Round   uint64   `json:"round,omitempty"`
	Promise *promise `json:"promise,omitempty"`

	Checksum string `json:"checksum"` // CRC-32C of this in compact form without the checksum
}

func (id identity) logStore() LogStore {
	if id.Log == journaledLog {
		return LogStoreWAL
	}
	return LogStoreBoltDB
}

func (id *identity) setLogStore(kind LogStore) {
	if id.Log = plainLog; kind == LogStoreWAL {
		id.Log = journaledLog
	}
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func (id identity) sum() (string, error) {
	id.Checksum = ""
	b, err := json.Marshal(id)
	return fmt.Sprintf("%08x", crc32.Checksum(b, castagnoli)), err
}

// directory is a data directory that this process has locked.
type directory struct {
	path string
	lock *os.File

	// mu guards id.  It is held while the file is written: nobody may act on an identity that is
	// not yet durable.
	mu sync.Mutex
	id identity
}

// openDirectory makes the directory if there is none, locks it, and reads or mints the node's
// identity.
func openDirectory(path string) (*directory, error) {
	if err := os.MkdirAll(path, 0o700); err != nil {
		return nil, fmt.Errorf("cluster: make data directory: %w", err)
	}
	d := &directory{path: path}
	if err := d.acquire(); err != nil {
		return nil, err
	}
	err := d.load()
	switch {
	case errors.Is(err, fs.ErrNotExist):
		err = d.mint()
	case err == nil:
		err = d.update(func(id *identity) error { id.Incarnations = id.Incarnations.next(); return nil })
	}
	if err != nil {
		return nil, errors.Join(err, d.close())
	}
	return d, nil
}

func (d *directory) file(name string) string { return filepath.Join(d.path, name) }

// acquire locks the directory.
func (d *directory) acquire() error {
	f, err := os.OpenFile(d.file(lockFile), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return fmt.Errorf("cluster: data directory cannot be written: %w", err)
	}
	return d.hold(f)
}

// hold locks the directory by its file, until close or until the process ends in whatever way.
func (d *directory) hold(f *os.File) error {
	if err := flock.Lock(f); err != nil {
		f.Close()
		if errors.Is(err, flock.ErrLocked) {
			return fmt.Errorf("%w: %s", ErrInUse, d.path)
		}
		return fmt.Errorf("cluster: lock %s: %w", d.file(lockFile), err)
	}
	d.lock = f
	return nil
}

// close unlocks the directory.
func (d *directory) close() error {
	if d.lock == nil {
		return nil
	}
	return errors.Join(flock.Unlock(d.lock), d.lock.Close())
}

func (d *directory) load() error {
	path := d.file(identityFile)
	f, err := os.Open(path)
	if err != nil {
		return fmt.Errorf("cluster: open identity: %w", err)
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, maxIdentityBytes+1))
	if err != nil {
		return fmt.Errorf("cluster: read identity: %w", err)
	}
	id, err := parseIdentity(b)
	if err != nil {
		if hasChecksum(b) { // so all of it was meant
			return fmt.Errorf("cluster: %s: %w", path, versions.ErrNewer)
		}
		return damaged(path, err.Error())
	}
	d.id = id
	return nil
}

func parseIdentity(b []byte) (identity, error) {
	var id identity
	if len(b) > maxIdentityBytes {
		return id, fmt.Errorf("more than %d bytes", maxIdentityBytes)
	}
	if err := json.Unmarshal(b, &id); err != nil {
		return id, err
	}
	want, err := id.sum()
	switch {
	case err != nil:
		return id, err
	case id.Format != identityFormat:
		return id, fmt.Errorf("format %d, want %d", id.Format, identityFormat)
	case id.Checksum != want:
		return id, fmt.Errorf("checksum %q, want %q", id.Checksum, want)
	case id.ID == "" || len(id.ID) > maxString:
		return id, errors.New("no node id")
	case id.Log != plainLog && id.Log != journaledLog:
		return id, fmt.Errorf("log store %q, want %q or %q", id.Log, plainLog, journaledLog)
	}
	return id, nil
}

// hasChecksum reports whether an identity of any format has the right checksum.  That is always the
// CRC-32C of the compact JSON text with an empty checksum, also if it has keys that are unknown here.
func hasChecksum(b []byte) bool {
	var id struct{ Checksum string }
	var compact bytes.Buffer
	if json.Unmarshal(b, &id) != nil || json.Compact(&compact, b) != nil {
		return false
	}
	b = bytes.Replace(compact.Bytes(), []byte(`"checksum":"`+id.Checksum+`"`), []byte(`"checksum":""`), 1)
	return id.Checksum == fmt.Sprintf("%08x", crc32.Checksum(b, castagnoli))
}

// mint makes the identity of a new node.  It refuses to do so beside the data of an old one: a node
// that forgot who it is could vote twice.
func (d *directory) mint() error {
	if err := d.checkFresh(); err != nil {
		return err
	}
	return d.update(func(id *identity) error { *id = newIdentity(); return nil })
}

// checkFresh returns [ErrDamaged] if a directory without an identity has other data of a node.
func (d *directory) checkFresh() error {
	for _, name := range []string{logFile, snapshotDir} {
		if _, err := os.Lstat(d.file(name)); !errors.Is(err, fs.ErrNotExist) {
			return damaged(d.file(identityFile), "missing, though there is "+name)
		}
	}
	return nil
}

func newIdentity() identity {
	return identity{
		Format: identityFormat, ID: "n-" + randomHex(4), Log: plainLog, Incarnations: lineage(nil).next(),
	}
}

func randomHex(n int) string {
	b := make([]byte, n)
	rand.Read(b) // never fails
	return hex.EncodeToString(b)
}

// identity returns a copy.  Do not change what its Promise points to.
func (d *directory) identity() identity {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.id
}

// update changes the identity and returns when the change is on disk.  If change returns an error,
// nothing changes.
func (d *directory) update(change func(*identity) error) error {
	return d.updateIf(func(id *identity) (bool, error) { return true, change(id) })
}

// updateIf is like update, and writes nothing if change returns false.
func (d *directory) updateIf(change func(*identity) (bool, error)) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	id := d.id
	if changed, err := change(&id); err != nil || !changed {
		return err
	}
	sum, err := id.sum()
	if err != nil {
		return fmt.Errorf("cluster: encode identity: %w", err)
	}
	id.Checksum = sum
	b, err := json.MarshalIndent(id, "", "  ")
	if err != nil {
		return fmt.Errorf("cluster: encode identity: %w", err)
	}
	if err := durable.WriteFile(d.file(identityFile), append(b, '\n')); err != nil {
		return fmt.Errorf("cluster: write identity: %w", err)
	}
	d.id = id
	return nil
}
