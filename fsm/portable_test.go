package fsm

import (
	"fmt"
	"math/rand"
	"strings"
	"testing"
)

// Whatever the commands of the newest format have stored fits the snapshot version of release 541cb90b.
func TestPortable(t *testing.T) {
	t.Parallel()
	contents := func(v *View) string { return strings.Replace(dump(v), fmt.Sprintf("format %d\n", v.Format()), "", 1) }
	r, s := rand.New(rand.NewSource(*seed)), smallState(t)
	apply(t, s, Command{Kind: KindSetFormat, Format: Format})
	var now int64
	for step := range 200 {
		snapshot := persist(t, s.View().Portable())
		if got := snapshot[len(snapshotMagic)]; got != 7 || s.View().Format() != Format {
			t.Fatalf("got snapshot version %d and left format %d, want 7 and %d", got, s.View().Format(), Format)
		}
		if got, want := contents(restore(t, snapshot).View()), contents(s.View()); got != want {
			t.Fatalf("step %d: %s", step, firstDifference(got, want))
		}
		apply(t, s, randomEntry(r, &now)...)
	}
}
