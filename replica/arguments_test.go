package replica

import (
	"errors"
	"math"
	"testing"
	"testing/synctest"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
)

func TestNoneIsRefusedBeforeItIsLogged(t *testing.T) {
	inBothModes(t, func(t *testing.T, sites []*site) {
		front, err := expose.Describe(sites[0].front, expose.Options{})
		if err != nil {
			t.Fatal(err)
		}
		deposit := mutatingMethods(front)["deposit"]
		if _, err := deposit.Bind([]any{"irmen", nil}, nil); !errors.Is(err, python.TypeError) {
			t.Errorf("got %v, want a TypeError", err)
		}
	})
}

// A replica of an earlier release logs the arguments as they came.  All replicas must do with them what it does.
func TestLoggedNoneStaysZero(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTestbed(t).start(&bank{})
		number, end := new(failover.Numbers).Next()
		defer end()
		if _, err := s.numbered(t.Context(), number, "deposit", nil, 10); err != nil {
			t.Fatal(err)
		}
		if accounts, _ := s.accounts(t); accounts[""] != 10 {
			t.Errorf("got %v, want 10 in the account without a name", accounts)
		}
	})
}

type gauge struct{ *bank }

func (gauge) Set(f float64) bool { return math.IsNaN(f) }

func TestTextForNaNIsLoggedAsNumber(t *testing.T) {
	t.Parallel()
	servant, err := describe(gauge{&bank{}}, nil, expose.Options{})
	if err != nil {
		t.Fatal(err)
	}
	methods := mutatingMethods(servant)
	s := newState(&bank{}, methods, newTestbed(t).config(nil).logger)
	for _, name := range []string{"msgpack", "serpent", "json", "marshal"} {
		format := formatOf(&core.CallInfo{Serializer: name})
		runLogged := func(args []any) (any, error) {
			c := &call{method: "set", serializer: format.ID()}
			c.args, _ = format.AppendValue(nil, args)
			return s.call(t.Context(), c)
		}
		args := []any{"NaN"}
		if _, err := runLogged(args); !errors.Is(err, python.TypeError) {
			t.Errorf("%s: a logged string: got %v, want the TypeError that its caller has got", name, err)
		}
		bound, _ := methods["set"].Bind(args, nil)
		if got, err := runLogged(bound); got != true {
			t.Errorf("%s: a new call: got %v, %v, want true", name, got, err)
		}
	}
}
