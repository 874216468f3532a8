package nameserver

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"runtime"
	"sync"
	"weak"

	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// groupSummary is what an answer needs to know about all members of a group.
type groupSummary struct {
	standbys standbys
	// digest is the sum of the members' digests, so that a change can be undone by subtraction.
	digest uint64
}

func summarize(g *fsm.Group) groupSummary {
	rule := standbysOf(g)
	// The digest includes the standby rule.  A change of the rule may affect any member, so it must
	// invalidate the clients' lists.
	digest := digestOf(fmt.Append(nil, rule.hasPrimary, rule.anyAlive, rule.anyInService, rule.isHandover))
	for i := range g.Members {
		digest += memberDigest(&g.Members[i])
	}
	return groupSummary{rule, digest}
}

// memberDigest covers the fields from which [memberDict] is made.
func memberDigest(m *fsm.Member) uint64 {
	data := make([]byte, 0, 256)
	for _, text := range [...]string{m.ID, m.URI, m.Zone, m.Reason} {
		data = binary.AppendUvarint(data, uint64(len(text)))
		data = append(data, text...)
	}
	data = binary.AppendVarint(data, int64(m.Weight))
	return digestOf(append(data, byte(m.Health)))
}

func digestOf(data []byte) uint64 {
	sum := sha256.Sum256(data)
	return binary.BigEndian.Uint64(sum[:])
}

// groupSummaries lets all clients share one pass over each version of a group.  The zero value is ready.
//
// The state machine copies a list of members to change it, so the list's address identifies it.  A
// summary is dropped when no view has its list any more.
type groupSummaries struct {
	byList sync.Map // maps weak.Pointer[fsm.Member] to *lazySummary
}

type lazySummary struct {
	once    sync.Once
	summary groupSummary
}

// of returns the summary of a group that is stored in a view.
func (s *groupSummaries) of(g *fsm.Group) groupSummary {
	list := &g.Members[0]
	var key any = weak.Make(list)
	value, _ := s.byList.LoadOrStore(key, new(lazySummary))
	lazy := value.(*lazySummary)
	lazy.once.Do(func() {
		lazy.summary = summarize(g)
		runtime.AddCleanup(list, s.byList.Delete, key)
	})
	return lazy.summary
}
