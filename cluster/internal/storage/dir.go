package storage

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

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/atomicfile"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/versions"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/flock"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/chanlock"
)

// The files of a data directory.
const (
	IdentityFile  = "node.json"
	LockFile      = "LOCK"
	LogFile       = "raft.db"
	lastIndexFile = "last-index" // see boundedLog
	SnapshotDir   = "snapshots"  // made by raft.FileSnapshotStore
	TopicsDir     = "topics"     // see the package segments

	identityFormat = 1
	// Stored data: these are the names of the log stores in node.json, so they must not change.
	boltLogName = "boltdb"
	walLogName  = "boltdb+journal"

	maxIDBytes       = 512 // the limit of the handshake between nodes
	maxIdentityBytes = 1 << 20
)

// Errors of a data directory.  Package cluster exports them.
var (
	ErrDamaged  = errors.New("cluster: the data directory is damaged")
	ErrInUse    = errors.New("cluster: the data directory is used by another process")
	ErrNotEmpty = errors.New("cluster: the directory has the data of a node")
)

const startAnew = "move the directory away and let the node join anew with an empty one; " +
	"remove its old id from the cluster"

// Damaged returns [ErrDamaged] with the file, what is wrong with it, and advice for the operator.
func Damaged(path, what string) error {
	return fmt.Errorf("%w: %s: %s: %s", ErrDamaged, path, what, startAnew)
}

// Identity is the content of node.json: who this node is, and which cluster it belongs to or is
// about to join.  Releases verify its checksum by encoding it again, so they refuse a file with a
// new key.
type Identity struct {
	Format     int    `json:"format"`
	ID         string `json:"id"`         // minted when the directory was made
	Log        string `json:"log"`        // kind of the log store
	LogCreated bool   `json:"logCreated"` // if true, a missing log means damage

	// Incarnations grows by one each time that the directory is opened, before anything else is done.
	Incarnations History `json:"incarnations,omitempty"`

	Cluster string `json:"cluster,omitempty"` // cluster id, once this node has applied it

	// Restored says that the cluster took the place of another one, whose nodes may still be met at
	// addresses of [Options].Join.
	Restored bool `json:"restored,omitempty"`

	// Round counts the promises that this node has given up.  A request for one of them that comes
	// late is refused, since it names an earlier round.
	Round   uint64   `json:"round,omitempty"`
	Promise *Promise `json:"promise,omitempty"`

	Checksum string `json:"checksum"` // CRC-32C of the compact JSON with an empty checksum
}

// Kind returns the kind of log store that the directory has.
func (id Identity) Kind() Kind {
	if id.Log == walLogName {
		return WAL
	}
	return BoltDB
}

func (id *Identity) setKind(kind Kind) {
	id.Log = boltLogName
	if kind == WAL {
		id.Log = walLogName
	}
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func (id Identity) sum() (string, error) {
	id.Checksum = ""
	b, err := json.Marshal(id)
	return fmt.Sprintf("%08x", crc32.Checksum(b, castagnoli)), err
}

// Dir is a data directory.
type Dir struct {
	Path string
	lock *os.File

	// mu guards id.  It is held while the file is written: nobody may act on an identity that is
	// not yet durable.
	mu chanlock.Mutex
	id Identity
}

// DirAt returns the directory at path, without locking or reading it.
func DirAt(path string) *Dir { return &Dir{Path: path} }

// OpenDir makes the directory if there is none, locks it, and reads or mints the node's
// identity.
func OpenDir(path string) (*Dir, error) {
	if err := os.MkdirAll(path, 0o700); err != nil {
		return nil, fmt.Errorf("cluster: make data directory: %w", err)
	}
	d := &Dir{Path: path}
	if err := d.Lock(); err != nil {
		return nil, err
	}
	err := d.Load()
	switch {
	case errors.Is(err, fs.ErrNotExist):
		err = d.mint()
	case err == nil:
		err = d.Update(func(id *Identity) error { id.Incarnations = id.Incarnations.Next(); return nil })
	}
	if err != nil {
		return nil, errors.Join(err, d.Close())
	}
	return d, nil
}

// File returns the path of a file in the directory.
func (d *Dir) File(name string) string { return filepath.Join(d.Path, name) }

// Lock locks the directory.
func (d *Dir) Lock() error {
	f, err := os.OpenFile(d.File(LockFile), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return fmt.Errorf("cluster: data directory cannot be written: %w", err)
	}
	return d.hold(f)
}

// hold takes the file lock on f.  The lock lasts until Close, or until the process ends.
func (d *Dir) hold(f *os.File) error {
	if err := flock.Lock(f); err != nil {
		f.Close()
		if errors.Is(err, flock.ErrLocked) {
			return fmt.Errorf("%w: %s", ErrInUse, d.Path)
		}
		return fmt.Errorf("cluster: lock %s: %w", d.File(LockFile), err)
	}
	d.lock = f
	return nil
}

// Close unlocks the directory.
func (d *Dir) Close() error {
	if d.lock == nil {
		return nil
	}
	return errors.Join(flock.Unlock(d.lock), d.lock.Close())
}

// Load reads the identity.  The error is [fs.ErrNotExist] if there is none, [ErrDamaged], or
// [versions.ErrNewer].
func (d *Dir) Load() error {
	path := d.File(IdentityFile)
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
		if hasChecksum(b) { // the file is intact, so a newer version wrote it
			return fmt.Errorf("cluster: %s: %w", path, versions.ErrNewer)
		}
		return Damaged(path, err.Error())
	}
	d.id = id
	return nil
}

func parseIdentity(b []byte) (Identity, error) {
	var id Identity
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
	case id.ID == "" || len(id.ID) > maxIDBytes:
		return id, errors.New("no node id")
	case id.Log != boltLogName && id.Log != walLogName:
		return id, fmt.Errorf("log store %q, want %q or %q", id.Log, boltLogName, walLogName)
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

// mint creates the identity of a new node.  It refuses to do so beside the data of an old one: a
// node that forgot its identity could vote twice.
func (d *Dir) mint() error {
	if err := d.CheckFresh(); err != nil {
		return err
	}
	return d.Update(func(id *Identity) error { *id = newIdentity(); return nil })
}

// CheckFresh returns [ErrDamaged] if a directory without an identity has other data of a node.
func (d *Dir) CheckFresh() error {
	for _, name := range []string{LogFile, SnapshotDir} {
		if _, err := os.Lstat(d.File(name)); !errors.Is(err, fs.ErrNotExist) {
			return Damaged(d.File(IdentityFile), "missing, though there is "+name)
		}
	}
	return nil
}

func newIdentity() Identity {
	return Identity{
		Format: identityFormat, ID: "n-" + randomHex(4), Log: walLogName, Incarnations: History(nil).Next(),
	}
}

func randomHex(n int) string {
	b := make([]byte, n)
	rand.Read(b) // never fails
	return hex.EncodeToString(b)
}

// Identity returns a copy.  Do not change what its Promise points to.
func (d *Dir) Identity() Identity {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.id
}

// Update changes the identity and returns when the change is on disk.  If change returns an error,
// nothing changes.
func (d *Dir) Update(change func(*Identity) error) error {
	return d.UpdateIf(func(id *Identity) (bool, error) { return true, change(id) })
}

// UpdateIf is like Update, but writes nothing if change returns false.
func (d *Dir) UpdateIf(change func(*Identity) (bool, error)) error {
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
	if err := atomicfile.WriteFile(d.File(IdentityFile), append(b, '\n')); err != nil {
		return fmt.Errorf("cluster: write identity: %w", err)
	}
	d.id = id
	return nil
}

// LockExisting is like Lock, but creates no file.  Without a lock file, as in a copy, there is
// nothing to lock.
func (d *Dir) LockExisting() error {
	f, err := os.Open(d.File(LockFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return fmt.Errorf("cluster: lock data directory: %w", err)
	}
	return d.hold(f)
}
