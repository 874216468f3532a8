package naming

import (
	"context"
	"reflect"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/naming/internal/namingtest"
	"github.com/pyro-cluster/pyro-cluster/naming/nameserver"
)

type diagnosingAdmin struct {
	*namingtest.Admin
	conditions []Condition
}

func (a diagnosingAdmin) Conditions(context.Context) ([]Condition, []string) {
	return a.conditions, []string{"n1"}
}

// A caller learns that something is stuck whatever the ACL says, but not its name.
func TestConditionsInViews(t *testing.T) {
	t.Parallel()
	node := Condition{Kind: "disk", Node: "n1", More: 2, What: "n1 is full", Do: "Make room"}
	bank := Condition{Kind: "down", Node: "n1", Object: "bank", What: "bank is down", Do: "Start bank"}
	shop := Condition{Kind: "down", Node: "n1", Object: "shop", What: "shop is down", Do: "Start shop"}
	orders := Condition{Kind: "lag", Node: "n1", Topic: "orders", Subscription: "billing", What: "billing lags", Do: "Start billing"}
	hidden := func(kind string) Condition { return Condition{Kind: kind, Node: "n1"}.Redacted() }
	for name, row := range map[string]struct {
		guard nameserver.Guard
		want  []Condition
	}{
		"no ACL":      {nil, []Condition{node, bank, shop, orders}},
		"some names":  {&namingtest.Guard{"lookup:bank", "lookup:orders"}, []Condition{node, bank, hidden("down"), hidden("lag")}},
		"the topic":   {&namingtest.Guard{"subscribe:orders"}, []Condition{node, hidden("down"), orders}},
		"ACL unknown": {&namingtest.GuardWithoutRules{}, []Condition{node, hidden("down"), hidden("lag")}},
	} {
		admin := diagnosingAdmin{&namingtest.Admin{Self: "n1"}, []Condition{node, bank, shop, orders}}
		server := nameserver.NewServer(newFakeStore(), nameserver.ServerOptions{Guard: row.guard})
		c, err := NewClient([]string{startAdmin(t, server.Guarded(admin))}, ClientOptions{})
		if err != nil {
			t.Fatal(err)
		}
		views, err := c.Views(t.Context())
		c.Close()
		if err != nil || len(views) != 1 || !reflect.DeepEqual(views[0].Conditions, row.want) || len(views[0].Checked) != 1 {
			t.Errorf("%s: got %+v, %v, want %+v", name, views, err, row.want)
		}
	}
}
