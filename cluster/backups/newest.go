package backups

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/internal/base/text/backupname"
)

// Newest returns the path of the newest backup that a [Saver] has written to dir.  That is the one
// with the highest revision, since a wrong clock may have made any of the names.
//
// It fails if that backup is unusable, or if dir has backups of several clusters: nodes that lost
// their disks form an empty cluster, whose backups are newer than the ones worth restoring.  The
// error then names the newest sound backup of each cluster.
func Newest(dir string) (string, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return "", err
	}
	var names []string
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return newestAmong(dir, names)
}

// newestAmong is [Newest] for some of the files in dir.
func newestAmong(dir string, names []string) (string, error) {
	var unusable error // the error of a backup that may be the newest
	var sound []soundBackup
	mayBeNewest := true // until a name that is not from the future has been seen
	for _, name := range slices.Backward(slices.Sorted(slices.Values(names))) {
		if !isBackup(name) {
			continue
		}
		path := filepath.Join(dir, name)
		if b, err := Read(path); err == nil {
			sound = append(sound, soundBackup{path, b.View.ClusterID(), b.View.Revision(), b.Size})
		} else if mayBeNewest && unusable == nil {
			unusable = err
		}
		mayBeNewest = backupname.IsFromFuture(name)
	}
	slices.SortStableFunc(sound, func(a, b soundBackup) int { return cmp.Compare(b.revision, a.revision) })
	choices := firstOfEachCluster(sound)
	switch {
	case unusable == nil && len(choices) == 0:
		return "", fmt.Errorf("%s has no scheduled backup (pyro-TIME.backup): name a file", dir)
	case unusable != nil && len(choices) == 0:
		return "", unusable
	case unusable != nil:
		return "", fmt.Errorf("%w; an older one is sound: %s", unusable, strings.Join(choices, " or "))
	case len(choices) > 1:
		return "", fmt.Errorf("%s has backups of %d clusters: name one file, such as %s", dir, len(choices), strings.Join(choices, " or "))
	}
	return sound[0].path, nil
}

// soundBackup is a backup that could be read.
type soundBackup struct {
	path, cluster string
	revision      uint64
	size          int64
}

// firstOfEachCluster describes the first backup of each cluster, for an error message.
func firstOfEachCluster(backups []soundBackup) (choices []string) {
	seen := map[string]bool{}
	for _, b := range backups {
		if !seen[b.cluster] {
			seen[b.cluster] = true
			choices = append(choices, fmt.Sprintf("%s (cluster %s, %d bytes)", b.path, b.cluster, b.size))
		}
	}
	return choices
}
