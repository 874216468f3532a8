package nodemetrics

import (
	"fmt"
	"maps"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/pyro-cluster/pyro-cluster/internal/node/conductor"
)

func TestReplicated(t *testing.T) {
	t.Parallel()
	stats := conductor.Stats{Changes: 5, Reads: 6, Different: 7, Repaired: 8, Objects: []conductor.Status{
		{Object: "bank", Members: []conductor.MemberStatus{{InStep: true}, {InStep: true, Behind: 3}, {Behind: 9}}},
	}}
	reg := prometheus.NewPedanticRegistry()
	if err := NewReplicated(reg, func() conductor.Stats { return stats }); err != nil {
		t.Fatal(err)
	}
	want := map[string]float64{
		"pyro_replicated_calls_total{kind=change}":            5,
		"pyro_replicated_calls_total{kind=read}":              6,
		"pyro_replicated_different_answers_total":             7,
		"pyro_replicated_repairs_total":                       8,
		"pyro_replicated_members{object=bank}{state=in_step}": 2,
		"pyro_replicated_members{object=bank}{state=away}":    1,
		"pyro_replicated_behind_calls{object=bank}":           9,
	}
	if got := gather(t, reg); !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	if problems, err := testutil.GatherAndLint(reg); err != nil || len(problems) > 0 {
		t.Errorf("lint: %v, %v", problems, err)
	}
	for i := range 100 {
		stats.Objects = append(stats.Objects, conductor.Status{Object: fmt.Sprint("x", i), Members: []conductor.MemberStatus{{Behind: i, InStep: i != 98}}})
	}
	got := gather(t, reg)
	if series, sum := count(got, "pyro_replicated_members"); series != 2*(maxSeries+1) || sum != 103 {
		t.Errorf("of many objects: got %d series with %v members, want %d with 103", series, sum, 2*(maxSeries+1))
	}
	if got["pyro_replicated_members{object=x98}{state=away}"] != 1 {
		t.Error("of many objects: one with a member that is away has no series of its own")
	}
	if behind := got["pyro_replicated_behind_calls{object=other}"]; behind != 99 {
		t.Errorf("of the others: got %v calls behind, want 99", behind)
	}
	if err := NewReplicated(reg, nil); err == nil {
		t.Error("registered twice: got no error")
	}
}
