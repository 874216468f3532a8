package servant

import (
	"context"
	"path/filepath"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/ledger"
)

// A servant does not answer, and another one says what became of the call: it has run, or never
// will, also when the first one goes on.
func TestOutcome(t *testing.T) {
	t.Parallel()
	for name, ran := range map[string]bool{"after the call ran": true, "before": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			ledgers := []string{filepath.Join(dir, "1"), filepath.Join(dir, "2")}
			hangs, goesOn, ended := make(chan struct{}), make(chan struct{}), make(chan error, 1)
			first := goServant(t, Options{Ledger: ledgers[0], Ledgers: ledgers, Answers: t.TempDir(), Intercept: func(ctx context.Context, _ string, run func(context.Context) error) error {
				var err error
				if ran {
					err = run(ctx)
				}
				close(hangs)
				<-goesOn
				if !ran {
					err = run(ctx)
				}
				ended <- err
				return err
			}})
			second := goServant(t, Options{Ledger: ledgers[1], Ledgers: ledgers, Answers: t.TempDir()})

			ctx, giveUp := context.WithCancel(as(t.Context(), ledger.NewID(1, 2, 3)))
			go func() {
				<-hangs
				giveUp()
			}()
			id := core.CallIDOf(proxy(t, first.uri, "").Call(ctx, "add", nil, 20, 3))
			var sum int
			err := proxy(t, second.uri, "").Resolve(t.Context(), id, &sum)
			if ran && (err != nil || sum != 23) || !ran && core.OutcomeOf(err) != core.CallNotExecuted {
				t.Errorf("got %d, %v", sum, err)
			}
			close(goesOn)
			if err := <-ended; NotRun(err) == ran {
				t.Errorf("the servant that goes on: got %v", err)
			}
			calls, err := collect(ledger.ReadFile(ledgers[0]))
			if err != nil || (len(calls) == 1) != ran {
				t.Errorf("the ledger has %x, %v", calls, err)
			}
		})
	}
}
