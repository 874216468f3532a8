package failover

import (
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/testutil/tier"
)

// situationTable is testdata/situations.json, which explains itself.
type situationTable struct {
	Dimensions  map[string][]string
	OnlyIfNamed map[string][]string `json:"only_if_named"`
	Seconds     map[string]float64
	Rows        []situationRow
}

type situationRow struct {
	Rule string
	When map[string][]string
	Max  map[string]int
}

// situation has one value for each dimension of the table.
type situation map[string]string

func (s situation) matches(row situationRow) bool {
	for dimension, values := range row.When {
		if !slices.Contains(values, s[dimension]) {
			return false
		}
	}
	return true
}

// fillRows gives each row the values of the dimensions that it omits.
func (table *situationTable) fillRows() {
	for dimension, special := range table.OnlyIfNamed {
		usual := slices.DeleteFunc(slices.Clone(table.Dimensions[dimension]), func(value string) bool { return slices.Contains(special, value) })
		for _, row := range table.Rows {
			if row.When[dimension] == nil {
				row.When[dimension] = usual
			}
		}
	}
}

// situations returns all combinations for Go, shuffled so that the first ones are a fair sample.
func (table *situationTable) situations() []situation {
	all := []situation{{}}
	for _, dimension := range slices.Sorted(maps.Keys(table.Dimensions)) {
		var crossed []situation
		for _, partial := range all {
			for _, value := range table.Dimensions[dimension] {
				s := maps.Clone(partial)
				s[dimension] = value
				crossed = append(crossed, s)
			}
		}
		all = crossed
	}
	all = slices.DeleteFunc(all, func(s situation) bool { return s["proxy"] == "python" || !slices.ContainsFunc(table.Rows, s.matches) })
	rand.New(rand.NewPCG(1, 2)).Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return all
}

func (table *situationTable) check(t *testing.T, s situation, counts map[string]int) {
	for _, row := range table.Rows {
		if !s.matches(row) {
			continue
		}
		for name, limit := range row.Max {
			if count, isKnown := counts[name]; !isKnown || count > limit {
				t.Errorf("%s But %s is %d, want at most %d.", row.Rule, name, count, limit)
			}
		}
	}
}

func TestSituations(t *testing.T) {
	t.Parallel()
	data, err := os.ReadFile("testdata/situations.json")
	if err != nil {
		t.Fatal(err)
	}
	var table situationTable
	if err := json.Unmarshal(data, &table); err != nil {
		t.Fatal(err)
	}
	table.fillRows()
	all := table.situations()
	for _, s := range all[:tier.Samples(len(all))] {
		name := fmt.Sprintf("%s-%s-%s-%s-%s-%s", s["fault"], s["calls"], s["client"], s["routing"], s["proxy"], s["option"])
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, g *simGroup) {
				work := time.Duration(table.Seconds[s["calls"]] * float64(time.Second))
				counts := newScene(g, s, work).play()
				t.Log(counts)
				table.check(t, s, counts)
			})
		})
	}
}
