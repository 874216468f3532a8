package failover

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"

	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// Picker is a load-balancing policy: it returns the index of the member that an attempt goes to.
//
// It chooses among the members that are equally good for the call: the healthy ones of the
// preferred zone, if there are any, without those that the call has tried.  There is at least one,
// and they are in the order of the [Resolver].  An index out of range means the first member.  A
// Picker is called concurrently, on the path of every attempt, so it must be fast.  It must neither
// change the slice nor keep it.
//
// Calls by key ([Proxy.ByKey]) do not ask it.
type Picker func(members []Member) int

// PickInOrder is a priority policy: the first healthy member gets all calls, and they fail back
// when an earlier member recovers.
func PickInOrder([]Member) int { return 0 }

// PickRandom is the weighted random policy.
func PickRandom(members []Member) int {
	all := 0
	for i := range members {
		all += members[i].share()
	}
	at := rand.IntN(all)
	return slices.IndexFunc(members, func(m Member) bool {
		at -= m.share()
		return at < 0
	})
}

// PickRoundRobin returns a weighted round-robin policy.  It suits calls that all cost the same.
// Each [Proxy] needs one of its own.
func PickRoundRobin() Picker {
	var mu sync.Mutex // guards credit
	credit := make(map[python.URI]int)
	// This is nginx's smooth weighted round robin, which interleaves the calls of a heavy member
	// with the others.  At each call every member earns its weight, and the richest one pays the
	// sum of the weights.
	return func(members []Member) int {
		mu.Lock()
		defer mu.Unlock()
		if len(credit) > 2*len(members) {
			clear(credit) // most entries belong to members that have left
		}
		all, richest := 0, 0
		for i := range members {
			all += members[i].share()
			credit[members[i].URI] += members[i].share()
			if credit[members[i].URI] > credit[members[richest].URI] {
				richest = i
			}
		}
		credit[members[richest].URI] -= all
		return richest
	}
}

// PickFirst returns a sticky policy, gRPC's pick_first: it stays with one member until a call fails
// there or the member stops answering.  Each choice is random, so that clients spread out.  It
// suits calls that should arrive in order, or servers with per-client state.  Each [Proxy] needs
// one of its own.
func PickFirst() Picker {
	var mu sync.Mutex // guards current
	var current python.URI
	return func(members []Member) int {
		mu.Lock()
		defer mu.Unlock()
		i := slices.IndexFunc(members, func(m Member) bool { return m.URI == current })
		if i < 0 {
			i = rand.IntN(len(members))
			current = members[i].URI
		}
		return i
	}
}

// share is the part of the calls that the member gets, relative to the others.
func (m *Member) share() int { return max(m.Weight, 1) }

// policies lists the policies by name, the default first.
var policies = []struct {
	name string
	make func() Picker
}{
	{"two-choices", func() Picker { return nil }},
	{"in-order", func() Picker { return PickInOrder }},
	{"round-robin", PickRoundRobin},
	{"random", func() Picker { return PickRandom }},
	{"stay", PickFirst},
}

// PickerNames returns the names that [NewPicker] knows, the default first.
func PickerNames() []string {
	names := make([]string, len(policies))
	for i, p := range policies {
		names[i] = p.name
	}
	return names
}

// NewPicker returns the policy with that name, for [Options].Pick.  An empty name means the
// default.
func NewPicker(name string) (Picker, error) {
	for _, p := range policies {
		if p.name == cmp.Or(name, policies[0].name) {
			return p.make(), nil
		}
	}
	return nil, fmt.Errorf("failover: policy %q, want one of %s", name, strings.Join(PickerNames(), ", "))
}
