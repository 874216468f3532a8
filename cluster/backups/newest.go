package backups

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// Newest returns the path of the newest backup that a [Saver] has written to dir.
//
// It fails if that backup is unusable, or if dir has backups of several clusters: nodes that lost
// their disks form an empty cluster, whose backups are newer than the ones worth restoring.  The
// error then names the newest sound backup of each cluster.
func Newest(dir string) (string, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return "", err
	}
	var newest string
	var unusable error // the error of the newest backup
	var choices []string
	seen := map[string]bool{}
	for _, e := range slices.Backward(entries) {
		if _, err := time.Parse(saverPrefix+saverLayout+saverSuffix, e.Name()); err != nil {
			continue
		}
		path := filepath.Join(dir, e.Name())
		b, err := Read(path)
		if newest == "" {
			newest, unusable = path, err
		}
		if err == nil && !seen[b.View.ClusterID()] {
			seen[b.View.ClusterID()] = true
			choices = append(choices, fmt.Sprintf("%s (cluster %s, %d bytes)", path, b.View.ClusterID(), b.Size))
		}
	}
	switch {
	case newest == "":
		return "", fmt.Errorf("%s has no scheduled backup (%sTIME%s): name a file", dir, saverPrefix, saverSuffix)
	case unusable != nil && len(choices) == 0:
		return "", unusable
	case unusable != nil:
		return "", fmt.Errorf("%w; an older one is sound: %s", unusable, strings.Join(choices, " or "))
	case len(choices) > 1:
		return "", fmt.Errorf("%s has backups of %d clusters: name one file, such as %s", dir, len(choices), strings.Join(choices, " or "))
	}
	return newest, nil
}
