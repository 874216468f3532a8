//go:build linux || darwin || freebsd || netbsd || openbsd || dragonfly

package ledger

import (
	"path/filepath"
	"strconv"
	"sync"
	"testing"
)

// TestRefusalsOpenedTogether checks that no refusal is lost when several servants create the file at once.
func TestRefusalsOpenedTogether(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for round := range 300 {
		var opened [4]*refusals
		var wg sync.WaitGroup
		for i := range opened {
			wg.Go(func() {
				r, err := openRefusals(filepath.Join(dir, strconv.Itoa(round)))
				if err != nil {
					t.Error(err)
					return
				}
				opened[i] = r
				if err := r.add(uint64(i + 1)); err != nil {
					t.Error(err)
				}
			})
		}
		wg.Wait()
		for i, r := range opened {
			if r == nil {
				continue
			}
			found, err := r.has(uint64(i + 1))
			if !found {
				t.Errorf("round %d: refusal %d is lost (error %v)", round, i+1, err)
			}
			if err := r.close(); err != nil {
				t.Error(err)
			}
		}
	}
}
