package protocol

import "testing"

// advance reports whether n is higher than the numbers seen before, and remembers it then.
func (p *PublisherSet) advance(id PublisherID, n uint64) bool {
	late, _ := p.Advance(id, n, 1, "")
	return late == 0
}

func TestPublisherSet(t *testing.T) {
	t.Parallel()
	var p PublisherSet
	id := func(n int) (id PublisherID) {
		id[0], id[1], id[2] = byte(n), byte(n>>8), 1
		return id
	}
	for _, step := range []struct {
		publisher int
		n         uint64
		want      bool
	}{{1, 1, true}, {1, 1, false}, {1, 3, true}, {1, 2, false}, {2, 2, true}, {1, 3, false}, {1, 4, true}, {2, 2, false}, {3, 0, false}, {3, 1, true}} {
		if got := p.advance(id(step.publisher), step.n); got != step.want {
			t.Errorf("%+v: got %v", step, got)
		}
	}
	// One that is heard of now and then is remembered, the others are forgotten: there are not more
	// than so many.
	for n := 10; n < 10+3*maxPublishers; n++ {
		p.advance(id(n), 1)
		if n%1000 == 0 && p.advance(id(1), 4) {
			t.Fatalf("publisher 1 was forgotten after %d others", n)
		}
	}
	if n := len(p.current) + len(p.previous); n > maxPublishers {
		t.Errorf("%d publishers are remembered, want at most %d", n, maxPublishers)
	}
	if p.advance(id(1), 4) || !p.advance(id(1), 5) || !p.advance(id(2), 1) {
		t.Error("want publisher 1 known with number 4, and 2 forgotten")
	}
}
