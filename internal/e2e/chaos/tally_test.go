package chaos

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"
)

// injected counts the faults of all testbeds.  TestMain prints it, so that it ends the output.
var injected tally

// tally counts faults by the name of their kind.
type tally struct {
	mu     sync.Mutex
	counts map[string]int
}

// add counts n faults.  With 0 it only lists the kind.
func (t *tally) add(name string, n int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.counts == nil {
		t.counts = map[string]int{}
	}
	t.counts[name] += n
}

func (t *tally) print(w io.Writer) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.counts) == 0 {
		return
	}
	fmt.Fprintln(w, "injected faults by kind:")
	total := 0
	for _, name := range slices.Sorted(maps.Keys(t.counts)) {
		fmt.Fprintf(w, "%6d  %s\n", t.counts[name], name)
		total += t.counts[name]
	}
	fmt.Fprintf(w, "%6d  in all\n", total)
}
