package protocol

// PublisherSet deduplicates events by the last sequence number of each publisher. It remembers a
// bounded number of publishers. The zero value is ready.
type PublisherSet struct {
	current, previous map[PublisherID]*position // two generations; a publisher that is idle for a whole one is forgotten

	latest PublisherID // most events have the same publisher as the previous one
	cached *position   // the position of latest; nil if there is none
}

// maxPublishers is how many publishers a set remembers.
const maxPublishers = 16_384

type position struct {
	last uint64
	via  string // the node that forwarded the last event; empty if it was published here
}

// Advance records count events, with sequence numbers from first on. Via is the node that forwarded
// them, or empty.
//
// The result late is the number of leading events that must not be delivered: they are duplicates,
// or were overtaken. Gap means that the publisher has moved to another node and skipped sequence
// numbers, so the node that it left may have lost events.
func (p *PublisherSet) Advance(id PublisherID, first uint64, count int, via string) (late int, gap bool) {
	if p.cached == nil || id != p.latest {
		p.latest, p.cached = id, p.lookup(id)
	}
	h := p.cached
	if first <= h.last {
		if h.last-first >= uint64(count)-1 {
			return count, false
		}
		late = int(h.last - first + 1)
	}
	gap = late == 0 && h.last != 0 && h.via != via && first != h.last+1
	h.last, h.via = first+uint64(count)-1, via
	return late, gap
}

func (p *PublisherSet) lookup(id PublisherID) *position {
	if h := p.current[id]; h != nil {
		return h
	}
	h := p.previous[id]
	if h == nil {
		h = new(position)
	}
	if p.current == nil || len(p.current) >= maxPublishers/2 {
		p.previous, p.current = p.current, make(map[PublisherID]*position)
	}
	p.current[id] = h
	return h
}
