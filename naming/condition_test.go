package naming

import (
	"context"
	"reflect"
	"testing"
)

type diagnosingAdmin struct {
	*fakeAdmin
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
		guard Guard
		want  []Condition
	}{
		"no ACL":      {openGuard{}, []Condition{node, bank, shop, orders}},
		"some names":  {&fakeGuard{"lookup:bank", "lookup:orders"}, []Condition{node, bank, hidden("down"), hidden("lag")}},
		"the topic":   {&fakeGuard{"subscribe:orders"}, []Condition{node, hidden("down"), orders}},
		"ACL unknown": {&strangeGuard{}, []Condition{node, hidden("down"), hidden("lag")}},
	} {
		admin := diagnosingAdmin{&fakeAdmin{self: "n1"}, []Condition{node, bank, shop, orders}}
		c, err := NewClient([]string{startAdmin(t, guardedAdmin{Admin: admin, guard: row.guard})}, ClientOptions{})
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
