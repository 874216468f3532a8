package backups

import (
	"io"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/cluster"
	"github.com/pyro-cluster/pyro-cluster/cluster/internal/segments"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// CopyStates copies the backup at path to w, with only the events that store replicated objects.  It
// is needed when the node that saved the backup can only make full ones.
func CopyStates(w io.Writer, path string) error {
	_, err := open(path, func(b *Backup, events io.Reader) error {
		kept := b.View.WithoutUserEvents()
		stripped := &Backup{View: kept, Saved: b.Saved, Events: &strippedEvents{events, b, kept}, Info: Info{OnlyStates: true}}
		_, err := stripped.WriteTo(w)
		return err
	})
	return err
}

// strippedEvents filters the events of a full backup down to the topics that have events in kept.
type strippedEvents struct {
	events io.Reader
	full   *Backup
	kept   *fsm.View
}

func (s *strippedEvents) Release() {}

func (s *strippedEvents) WriteEvents(w io.Writer) ([]cluster.LostEvents, error) {
	isKept := func(topic string) bool {
		t, _ := s.kept.Topic(topic)
		return t.Bytes > 0
	}
	lost := slices.DeleteFunc(slices.Clone(s.full.Lost), func(l cluster.LostEvents) bool { return !isKept(l.Topic) })
	return lost, segments.CopyTopics(w, s.events, s.full.View, isKept)
}
