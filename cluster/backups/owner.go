package backups

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/storage"
)

// Set is the scheduled backups of one cluster in a directory.
type Set struct {
	// Cluster is empty for the files whose cluster is unknown, since they cannot be read, are
	// incomplete, or were written by a newer version.
	Cluster string
	Files   []string // the names, sorted
	Bytes   int64
}

// List returns the scheduled backups in dir by cluster.  It does not verify their checksums.
func List(dir string) ([]Set, error) {
	sets, _, err := new(catalog).list(dir)
	return sets, err
}

// Remove deletes a scheduled backup, and refuses a file with any other name.
func Remove(path string) error {
	if name := filepath.Base(path); !isBackup(name) && !isTemporary(name) {
		return fmt.Errorf("%s is not a scheduled backup (pyro-TIME.backup)", path)
	}
	return os.Remove(path)
}

// catalog lists a directory, and reads a backup again only if it has changed.  The zero value is ready.
type catalog struct {
	mu    sync.Mutex // guards known
	known map[string]catalogEntry
}

type catalogEntry struct {
	info    fs.FileInfo
	cluster string
}

// list returns the backups in dir by cluster, and the temporary files that hold no complete backup.
func (c *catalog) list(dir string) (sets []Set, unfinished []string, err error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, nil, err
	}
	c.mu.Lock()
	before := c.known
	c.mu.Unlock()
	known := map[string]catalogEntry{}
	for _, e := range entries {
		name := e.Name()
		if !isBackup(name) && !isTemporary(name) {
			continue
		}
		entry, err := identify(filepath.Join(dir, name), before[name])
		switch {
		case errors.Is(err, fs.ErrNotExist): // a node that shares the directory has removed it
		case err != nil && isTemporary(name):
			unfinished = append(unfinished, name)
		default:
			known[name] = entry
			sets = addToSet(sets, name, entry)
		}
	}
	c.mu.Lock()
	c.known = known
	c.mu.Unlock()
	return sets, unfinished, nil
}

func addToSet(sets []Set, name string, entry catalogEntry) []Set {
	i := slices.IndexFunc(sets, func(s Set) bool { return s.Cluster == entry.cluster })
	if i < 0 {
		i, sets = len(sets), append(sets, Set{Cluster: entry.cluster})
	}
	sets[i].Files = append(sets[i].Files, name)
	if entry.info != nil {
		sets[i].Bytes += entry.info.Size()
	}
	return sets
}

// identify returns the entry of a file, which is the previous one if the file has not changed.
func identify(path string, previous catalogEntry) (catalogEntry, error) {
	info, err := os.Stat(path)
	if err != nil {
		return catalogEntry{}, err
	}
	if !info.Mode().IsRegular() {
		return catalogEntry{info: info}, errors.New("not a regular file") // opening a pipe would block
	}
	if previous.cluster != "" && previous.info.Size() == info.Size() && previous.info.ModTime().Equal(info.ModTime()) {
		return previous, nil
	}
	cluster, err := clusterOf(path, info.Size())
	return catalogEntry{info, cluster}, err
}

// clusterOf returns the id of the cluster that has saved a backup.  It reads only both ends of the
// file, which may have many gigabytes.
func clusterOf(path string, size int64) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	storedChecksum := func() ([]byte, error) {
		sum := make([]byte, sha256.Size)
		_, err := f.ReadAt(sum, size-sha256.Size)
		return sum, err
	}
	c, err := checkParts(f, size, storedChecksum)
	if err != nil {
		return "", err
	}
	return storage.ClusterOfState(c.state)
}
