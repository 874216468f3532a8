package releases

import (
	"fmt"
	"os"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
)

// Release is a line of releases.txt.
type Release struct {
	Version   string // such as 0.5
	Commit    string // abbreviated, as in the names of the files that record the release
	Date      string // such as 2026-12-30
	LogFormat uint8
}

// All returns the releases, the oldest first.  It panics if the list cannot be read, since a test
// of no releases would pass.
func All() []Release {
	text, err := os.ReadFile(e2e.Path("releases.txt"))
	if err != nil {
		panic(err)
	}
	var all []Release
	for line := range strings.Lines(string(text)) {
		line = strings.TrimSpace(line)
		if line == "" || strings.HasPrefix(line, "#") {
			continue
		}
		var r Release
		if _, err := fmt.Sscanln(line, &r.Version, &r.Commit, &r.Date, &r.LogFormat); err != nil {
			panic(fmt.Sprintf("releases.txt: line %q: %v", line, err))
		}
		all = append(all, r)
	}
	return all
}

// Last returns the latest release.
func Last() Release {
	all := All()
	return all[len(all)-1]
}
