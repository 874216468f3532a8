package exports

import (
	"testing"

	"github.com/pyro-cluster/pyro-cluster/naming"
	"github.com/pyro-cluster/pyro-cluster/server/servertest"
)

func TestGroupThatVanishesIsImported(t *testing.T) {
	t.Parallel()
	c := servertest.Start(t, 1).Client()
	// One group ends before the groups are listed, and the other afterwards.
	i := &importer{
		oldNames:  map[string]naming.Entry{"early": {}, "late": {}},
		oldGroups: map[string]naming.GroupHealth{"late": {}},
	}
	for name := range i.oldNames {
		r := exportRow{Name: name, Members: []exportMember{{URI: "PYRO:a@localhost:1"}}}
		if err := i.reduceToMissing(t.Context(), c, &r); err != nil || i.Refused > 0 || len(r.Members) != 1 {
			t.Errorf("%s: got %+v, %v, want the whole row", name, r, err)
		}
	}
}
