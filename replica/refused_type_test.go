package replica

import (
	"context"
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
		elsewhere := make(chan error)
		go func() { elsewhere <- python.Convert(new(payment), value) }()
		if <-elsewhere == nil {
			t.Error("the type is accepted in another goroutine meanwhile")
		}
		var p payment
		err := python.Convert(&p, value)
		return p.AccountID, err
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
