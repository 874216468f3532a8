package failover

import (
	"math"
	"math/rand/v2"
	"slices"
)

// pick chooses the replica for an attempt; nil if all were tried.
func (p *Proxy) pick(v *view, tried []*replica, now int64, key keyHash, method string) *replica {
	if choose := p.opts.Pick; choose != nil && key == anyMember {
		return p.pickBy(choose, v, tried, now)
	}
	return p.draw(v, now, key, method, func(c *candidate) bool { return !slices.Contains(tried, c.replica) })
}

// draw chooses among the eligible members; nil if there is none.  It draws two from the best tier
// by weight, and takes the first unless that yields to the second (Mitzenmacher, The Power of Two
// Choices in Randomized Load Balancing).  With a key, the draw depends only on the key and the
// members, and the first always wins.
//
// Each member draws an exponentially distributed number with its weight as the rate.  The two
// smallest are a weighted sample without replacement (Efraimidis and Spirakis, Weighted Random
// Sampling), which takes one pass and no allocation.
func (p *Proxy) draw(v *view, now int64, key keyHash, method string, isEligible func(*candidate) bool) *replica {
	var first, second *candidate
	firstDraw, secondDraw := math.Inf(1), math.Inf(1)
	best := math.MaxInt
	capacity := p.keyCapacity(v, key)
	for i := range v.candidates {
		if key == anyMember && v.isEnough(i, best) {
			break
		}
		c := &v.candidates[i]
		tier := p.currentTier(c, now, key)
		if capacity > 0 && float64(c.inflight.Load()) >= capacity*float64(c.weight) {
			tier |= tierBusy
		}
		if tier > best || !isEligible(c) {
			continue
		}
		if tier < best {
			best = tier
			first, second = nil, nil
			firstDraw, secondDraw = math.Inf(1), math.Inf(1)
		}
		var draw float64
		if key == anyMember {
			// A heavy member is in more subsets, so its weight must not count again in full.
			draw = rand.ExpFloat64() * c.chance
		} else {
			draw = key.draw(c.hash)
		}
		draw /= float64(c.weight)
		switch {
		case first == nil || draw < firstDraw:
			second, secondDraw = first, firstDraw
			first, firstDraw = c, draw
		case second == nil || draw < secondDraw:
			second, secondDraw = c, draw
		}
	}
	if first == nil {
		return nil
	}
	if second != nil && key == anyMember && first.yields(second, now) {
		isIdleByFailing := second.keepsFailing(method, first.replica) && first.isRunning(method)
		if !isIdleByFailing {
			return second.replica
		}
	}
	return first.replica
}

// keyCapacity returns how many calls in flight a member of weight 1 may have before calls by key
// spill to others; 0 if there is no bound.  It is KeyLoad times the average, counting the new call
// (Mirrokni, Thorup and Zadimoghaddam, Consistent Hashing with Bounded Loads).
func (p *Proxy) keyCapacity(v *view, key keyHash) float64 {
	if p.opts.KeyLoad <= 0 || key == anyMember {
		return 0
	}
	calls, weights := int64(1), 0
	for i := range v.candidates {
		calls += v.candidates[i].inflight.Load()
		weights += v.candidates[i].weight
	}
	return max(p.opts.KeyLoad, 1) * float64(calls) / float64(weights)
}

// yields reports whether a call that drew c should go to other instead.  A member's cost is its
// latency times its calls in flight, relative to its weight.
//
//   - An idle member gets the call of a busy one with the same weight, unless it costs more.  That
//     changes no shares, as both have the same chance to be the idle one.  With different weights
//     it would: of two callers, one would keep the heavy member busy, and the light one would get
//     the calls of the other.
//   - Otherwise c keeps the call while the costs are alike.  Beyond that, its chance falls with the
//     square of their ratio: a member that is three times as slow keeps 4/9 of its calls, one that
//     is twenty times as slow 1/100, which is enough to notice that it has recovered.
func (c *candidate) yields(other *candidate, now int64) bool {
	calls, otherCalls := c.inflight.Load(), other.inflight.Load()
	ratio := (1 + float64(calls)/float64(c.weight)) / (1 + float64(otherCalls)/float64(other.weight))
	if latency, otherLatency := c.expect(now, calls), other.expect(now, otherCalls); latency > 0 && otherLatency > 0 {
		ratio *= (latency + float64(latencyFloor)) / (otherLatency + float64(latencyFloor))
	}
	switch {
	case ratio > 1 && calls > 0 && otherCalls == 0 && c.weight == other.weight:
		return true
	case ratio > similarCost:
		return rand.Float64()*ratio*ratio > similarCost*similarCost
	}
	return false
}

// pickBy chooses the replica for an attempt by the caller's policy; nil if all were tried.
func (p *Proxy) pickBy(choose Picker, v *view, tried []*replica, now int64) *replica {
	indexes := make([]int, 0, 8) // indexes of the candidates in the best tier
	best := math.MaxInt
	for i := range v.candidates {
		if v.isEnough(i, best) {
			break
		}
		c := &v.candidates[i]
		tier := p.currentTier(c, now, anyMember)
		if tier > best || slices.Contains(tried, c.replica) {
			continue
		}
		if tier < best {
			best, indexes = tier, indexes[:0]
		}
		indexes = append(indexes, i)
	}
	n := len(indexes)
	if n == 0 {
		return nil
	}
	members := v.members[:n:n]
	if indexes[n-1] != n-1 { // a prefix, the common case, needs no copy
		members = make([]Member, n)
		for i, place := range indexes {
			members[i] = v.members[place]
		}
	}
	i := choose(members)
	if i < 0 || i >= n {
		i = 0
	}
	return v.candidates[indexes[i]].replica
}
