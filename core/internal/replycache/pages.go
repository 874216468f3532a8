package replycache

import "math/bits"

// pages is a buddy allocator (Knuth, The Art of Computer Programming 1, 2.5).  The size of each
// block is a power of two, in pages.  Page numbers begin at 1.
type pages struct {
	free [32]map[uint32]struct{} // free[k] holds the first pages (0-based) of free blocks of 2^k pages

	total, used uint32 // numbers of pages
}

func newPages(n uint32) *pages {
	p := &pages{total: n}
	for i := range p.free {
		p.free[i] = make(map[uint32]struct{})
	}
	for first := uint32(0); n > 0; {
		order := bits.Len32(n) - 1 // the largest first, so that each begins at a multiple of its size
		p.free[order][first] = struct{}{}
		first += 1 << order
		n -= 1 << order
	}
	return p
}

func (p *pages) isHalfFree() bool { return p.used <= p.total/2 }

// orderOf returns the logarithm of the size of the smallest block with n pages.
func orderOf(n uint32) int { return bits.Len32(n - 1) }

// take returns the first page of a block of at least n pages; 0 if there is none.
func (p *pages) take(n uint32) (page uint32) {
	order := orderOf(n)
	for larger := order; larger < len(p.free); larger++ {
		for first := range p.free[larger] {
			delete(p.free[larger], first)
			for ; larger > order; larger-- {
				p.free[larger-1][first+1<<(larger-1)] = struct{}{}
			}
			p.used += 1 << order
			return first + 1
		}
	}
	return 0
}

// give frees a block of n pages, and merges it with its free buddies.
func (p *pages) give(page, n uint32) {
	first, order := page-1, orderOf(n)
	p.used -= 1 << order
	for ; order < len(p.free)-1; order++ {
		buddy := first ^ 1<<order
		if _, free := p.free[order][buddy]; !free {
			break
		}
		delete(p.free[order], buddy)
		first = min(first, buddy)
	}
	p.free[order][first] = struct{}{}
}
