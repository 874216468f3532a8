package outcomes

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// phase is a time in which a share of the calls raises.
type phase struct {
	lasts time.Duration
	calls int // in each slot
	share float64
	// isNoted says what must hold from 20 s after the phase begins.  In a first phase, and between
	// two that agree, it must hold throughout.
	isNoted bool
}

func TestRule(t *testing.T) {
	const minute, hour = time.Minute, time.Hour
	ramp := []phase{{hour, 200, 0, false}}
	for share := 0.05; share < 0.46; share += 0.05 {
		ramp = append(ramp, phase{minute, 200, share, false})
	}
	for name, phases := range map[string][]phase{
		"a fault that lasts":            {{minute, 10, 0, false}, {5 * hour, 10, 1, true}, {minute, 10, 0, false}},
		"a second fault":                {{minute, 500, 0, false}, {hour, 500, 1, true}, {40 * time.Second, 500, 0, false}, {minute, 500, 1, true}},
		"most calls, but not all":       {{minute, 100, 0.05, false}, {hour, 100, 0.7, true}},
		"a fault after a night":         {{minute, 10, 0, false}, {12 * hour, 0, 0, false}, {minute, 2, 1, true}},
		"a fault that creeps in":        append(ramp, phase{minute, 200, 0.7, true}),
		"few usual exceptions":          {{12 * hour, 1, 0.1, false}},
		"nearly half are usual":         {{12 * hour, 3, 0.45, false}},
		"about half are usual":          {{hour, 1000, 0.45, false}, {hour, 1000, 0.55, false}},
		"most are usual":                {{hour, 10, 0.6, false}, {hour, 10, 0.98, false}},
		"a short burst of errors":       {{minute, 10, 0, false}, {4 * time.Second, 10, 1, false}, {minute, 10, 0, false}},
		"a few errors in a quiet night": {{minute, 10, 0, false}, {hour, 0, 0, false}, {8 * time.Second, 1, 1, false}, {hour, 0, 0, false}},
	} {
		synctest.Test(t, func(t *testing.T) {
			dice := rand.New(rand.NewPCG(81, 0))
			var table Table
			for i, p := range phases {
				isChange := i > 0 && phases[i-1].isNoted != p.isNoted
				for elapsed := slotLength; elapsed <= p.lasts; elapsed += slotLength {
					var u Update
					for range p.calls {
						if dice.Float64() < p.share {
							u.Raised++
						} else {
							u.Succeeded++
						}
					}
					time.Sleep(slotLength)
					table.Add(Subject{Object: "shop"}, u)
					mayDiffer := isChange && elapsed < 20*time.Second
					if got := table.Faults(); (len(got) > 0) != p.isNoted && !mayDiffer {
						t.Errorf("%s, %v into phase %d: got %+v", name, elapsed, i, got)
						return
					}
				}
			}
		})
	}
}

func TestFault(t *testing.T) {
	shop, builders := Subject{Object: "shop"}, Subject{Topic: "reports", Subscription: "builders"}
	reported := func(report string) Update {
		u, _ := ParseReport([]byte(report), "webshop")
		return u
	}
	succeeded := Update{Succeeded: 10}
	for name, row := range map[string]struct {
		subject     Subject
		before, now []Update // in each slot
		class       string   // empty if there must be no fault
		callers     []string
	}{
		"the usual class is not the new one": {
			shop, []Update{succeeded, {Raised: 4, Classes: Tally{"KeyError": 4}}},
			[]Update{reported(`{"failed":{"AttributeError":3}}`)}, "AttributeError", []string{"webshop"},
		},
		"results are unreadable": {
			shop, []Update{succeeded}, []Update{succeeded, reported(`{"failed":{"TypeError":10},"unreadable":10}`)}, "TypeError", []string{"webshop"},
		},
		"a denial counts once": {
			shop, []Update{succeeded}, []Update{succeeded, {Rejected: 8}, reported(`{"failed":{"PermissionError":8}}`)}, "", nil,
		},
		"jobs die from the start": {
			builders, nil, []Update{{Raised: 6, Dead: 2, Classes: Tally{"KeyError": 6}}}, "KeyError", nil,
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			var table Table
			for _, updates := range slices.Concat(slices.Repeat([][]Update{row.before}, 100), slices.Repeat([][]Update{row.now}, 10)) {
				time.Sleep(slotLength)
				for _, u := range updates {
					table.Add(row.subject, u)
				}
			}
			var got Fault
			if all := table.Faults(); len(all) > 0 {
				got = all[0]
			}
			if got.Class != row.class || !slices.Equal(got.Callers, row.callers) {
				t.Errorf("%s: got %+v, want %q for %q", name, got, row.class, row.callers)
			}
			time.Sleep(7 * time.Minute)
			if got := table.Faults(); len(got) > 0 {
				t.Errorf("%s: long after the last failure, got %+v", name, got)
			}
		})
	}
}

func TestTableIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var table Table
		for i := range maxSubjects + 10 {
			table.Share(Subject{Object: fmt.Sprint(i)}, Denial("ann"))
		}
		if kept, unsent := len(table.Subjects()), len(table.TakeUnsent()); kept != maxSubjects || unsent != maxSubjects {
			t.Errorf("it keeps %d records and %d updates", kept, unsent)
		}
		time.Sleep(time.Hour)
		table.Expire(func(s Subject) bool { return s.Object == "7" })
		if got := table.Subjects(); len(got) != 1 || table.Totals(got[0]).Failures() != 1 {
			t.Errorf("got %d records, want that of the service which still exists", len(got))
		}
	})
}
