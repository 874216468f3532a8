package replica

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testlog"
)

// Registration cannot see the types that a method converts by itself.  An earlier release has accepted them.
func TestLoggedCallKeepsItsEffectDespiteJSONTags(t *testing.T) {
	log := testlog.Default(t)
	type payment struct {
		AccountID string `json:"account"`
	}
	value := map[string]any{"account_id": "irmen"}
	deposit := &expose.Method{Name: "deposit", Func: func(context.Context, []any) (any, error) {
		var p payment
		var readErr, sendErr error
		var others sync.WaitGroup
		others.Go(func() { readErr = python.Convert(&p, value) })
		others.Go(func() { _, sendErr = python.Msgpack{}.AppendValue(nil, payment{}) })
		others.Wait()
		if sendErr == nil {
			t.Error("another goroutine has sent the type meanwhile")
		}
		_, err := python.Msgpack{}.AppendValue(nil, p)
		return p.AccountID, errors.Join(readErr, err)
	}}
	synctest.Test(t, func(t *testing.T) {
		w := newTestbed(t)
		r := w.serve(&bank{}, func(s *state) engine {
			s.methods["deposit"] = deposit
			return newMember(s, w.config(w.log))
		})
		if got, err := r.call(t.Context(), "deposit", "irmen", 10); err != nil || got != "irmen" {
			t.Errorf("got %v, %v", got, err)
		}
	})
	if len(log.Lines("account_id")) != 1 {
		t.Errorf("the log does not name the tag once: %q", log.Lines(""))
	}
}
