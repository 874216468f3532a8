package top

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/memberstats"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

const maxMemberRows = 12 // leaves room on the screen for the methods

var memberColumns = []column{
	{"GROUP", true}, {"MEMBER", true}, {"CALLS/S", false}, {"ERRORS/S", false}, {"REFUSED/S", false}, {"MEAN MS", false},
	{"OLDEST S", false}, {"PROBLEM", true}, {"LATEST ERROR", true},
}

// worstFirst returns the members with a problem, and then the busiest.
func worstFirst(members []naming.MemberStats) []naming.MemberStats {
	severity := []string{memberstats.Slow, memberstats.Failing, memberstats.Hung}
	return slices.SortedStableFunc(slices.Values(members), func(a, b naming.MemberStats) int {
		return cmp.Or(cmp.Compare(slices.Index(severity, b.Problem), slices.Index(severity, a.Problem)), cmp.Compare(b.Calls, a.Calls))
	})
}

func (p *picture) memberLines(room size) (lines []string) {
	if p.MembersTrouble != "" {
		return []string{"no statistics of members:  " + clean(p.MembersTrouble), ""}
	}
	if len(p.Members) == 0 {
		return nil
	}
	var rows [][]string
	for i, m := range p.Members {
		if room.height > 0 && i == maxMemberRows {
			rows = append(rows, []string{fmt.Sprintf("and %d more", len(p.Members)-i)})
			break
		}
		address := m.URI[strings.LastIndexByte(m.URI, '@')+1:]
		rows = append(rows, []string{m.Group, address, rate(m.Calls), rate(m.Errors), rate(m.Refused), rate(m.Mean), rate(m.Total.Oldest), m.Problem, strings.Join(strings.Fields(m.Total.Error), " ")})
	}
	return append(table(memberColumns, rows), "")
}
