package releases

import (
	"slices"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/cluster/backups"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// A node forgets a change after 30 days.  Until a day before that, it certainly has it.
const historyIsKept = 29 * 24 * time.Hour

// pastChange is a change of a name, as "ns history" of the release has printed it.
type pastChange struct {
	Name     string
	Revision uint64
	Time     time.Time
}

// history returns the first answer of the section "directory".
func (f *fixture) history() []pastChange {
	var printed [1][]pastChange
	f.decode("directory", &printed)
	if len(printed[0]) == 0 {
		f.Fatal("the fixture has no history")
	}
	return printed[0]
}

// dropExpiredHistory no longer expects the history from a node once the fixture is too old for that.
func (f *fixture) dropExpiredHistory() {
	answers := f.answers["directory"]
	if answers != nil && time.Since(f.history()[0].Time) > historyIsKept {
		f.Log("the history of this fixture has expired, so only TestHistory checks it")
		f.answers["directory"] = answers[1:]
	}
}

// This test looks at the state itself, which has the history however old the fixture is.
func TestHistory(t *testing.T) {
	forEachRelease(t, "directory", func(f *fixture) {
		backup, err := backups.Read(f.path("pyro.backup"))
		must(f.T, err)
		changes, err := backup.View.Since(backup.View.Oldest())
		must(f.T, err)
		for _, want := range f.history() {
			isSame := func(got fsm.Change) bool {
				isSameTime := time.Unix(0, got.Time).Sub(want.Time).Abs() < time.Millisecond // The command has rounded it.
				return got.Name == want.Name && got.Revision == want.Revision && isSameTime
			}
			if !slices.ContainsFunc(changes, isSame) {
				f.Errorf("the history lacks %+v", want)
			}
		}
	})
}
