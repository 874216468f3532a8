package backup

import (
	"bytes"
	"fmt"
	"io"
	"iter"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/builds"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/topicrules"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/display"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/escape"
	"github.com/pyro-cluster/pyro-cluster/internal/node/diagnosis"
)

// tailRow describes the calls of a Go object that no snapshot covers.  Only their build may replay them.
type tailRow struct {
	Object string `json:"object"`
	Build  string `json:"build"`
	Offset uint64 `json:"offset"` // of the last one
}

// recordHeads has the beginnings of the records of Go objects, keyed by topic.  It is a [backups.Scanner].
type recordHeads map[string][]recordHead

type recordHead struct {
	offset uint64
	head   []byte
}

// Topics selects the topics of all Go objects.
func (recordHeads) Topics(v *fsm.View) map[string]bool {
	names := map[string]bool{}
	for _, topics := range diagnosis.ReplicatedGoObjects(v) {
		names[topics.Log], names[topics.Snapshots] = true, true
	}
	return names
}

// Event keeps the beginning of a replica's record.
func (h recordHeads) Event(topic string, e *fsm.Event) {
	if record, ok := topicrules.RecordOf(e.Key, e.Data); ok {
		h[topic] = append(h[topic], recordHead{e.Number, bytes.Clone(record[:min(len(record), topicrules.HeadBytes)])})
	}
}

func (h recordHeads) of(topic string) topicrules.Records {
	return func(from uint64) iter.Seq2[uint64, []byte] {
		return func(yield func(uint64, []byte) bool) {
			for _, r := range h[topic] {
				if r.offset >= from && !yield(r.offset, r.head) {
					return
				}
			}
		}
	}
}

// tails returns a row for each object at which a restore would block other builds.
func (h recordHeads) tails(v *fsm.View) []tailRow {
	rows := []tailRow{}
	for object, topics := range diagnosis.ReplicatedGoObjects(v) {
		// Stored data: the calls of a release up to 0.10 have no build, and every build replays them.
		if tail := topicrules.TailOf(h.of(topics.Log), h.of(topics.Snapshots)); tail.Build != "" {
			rows = append(rows, tailRow{object, tail.Build, tail.Last})
		}
	}
	return rows
}

func printTails(w io.Writer, rows []tailRow) {
	for _, r := range rows {
		escape.Fprintf(w, "\nNo snapshot of the Go object %s has the calls that build %s ran up to offset %d.\n", r.Object, r.Build, r.Offset)
		escape.Fprintf(w, "After a restore, start that build first.  Another one needs %s=%s, and runs those calls again.\n",
			builds.AcceptReplay, display.ShellWord(fmt.Sprintf("%s:%d", r.Object, r.Offset)))
	}
}
