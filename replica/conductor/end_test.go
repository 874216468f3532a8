package conductor

import (
	"testing"
)

func TestForcedEndLeavesTheLastWriteWithStandbys(t *testing.T) {
	withEachOffice(t, func(w *office) {
		w.order("orders", 1, 0)
		want := w.orders()[0]
		w.must("end", nil, "desk", true)
		for host, d := range w.desks {
			if got := d.Orders(); got != want {
				w.Errorf("member %s has %q, want %q", host, got, want)
			}
		}
	})
}

// After a restore the members may belong to a cluster that still runs.
func TestForcedEndSparesTheMembersOfASuspendedObject(t *testing.T) {
	withOffice(t, deskKind{}, func(w *office) {
		w.must("suspend", nil, "desk")
		w.desks["p"].PcSetState([]byte("7"))
		w.must("end", nil, "desk", true)
		if got := w.desks["p"].Orders(); got != "7" {
			w.Errorf("the member has %q, want its own state", got)
		}
	})
}
