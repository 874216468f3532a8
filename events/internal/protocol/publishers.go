package protocol

// PublisherSet remembers the last number of each publisher, of a bounded number of them. The zero
// value is ready.
type PublisherSet struct {
	current, previous map[PublisherID]*position // a publisher not heard of for a whole generation is forgotten

	latest PublisherID // most events are of the same publisher as the one before
	cached *position   // what was heard of latest; nil if there is none
}

// maxPublishers is how many publishers a set remembers.
const maxPublishers = 16_384

type position struct {
	last uint64
	via  string // the other node that the event came by; empty if it was published here
}

// advanceVia remembers count events, numbered from first on, that came by another node, or by this
// one if via is empty. The first late of them must not be delivered: they came before, or after a
// later one. Gap says that the event before the rest came another way, and that there may have been
// some between them, which were lost with a node that the publisher has left.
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
