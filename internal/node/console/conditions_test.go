package console_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/node/console"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/consoletest"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

func TestConditions(t *testing.T) {
	inBubble(t, func(t *testing.T, n *consoletest.Node) {
		p := n.Serve(console.Options{
			Conditions: func() []naming.Condition {
				return []naming.Condition{
					{Kind: "replicated_down", Object: "bank", What: "bank is down", Do: "Start it"},
					{Kind: "subscription_lagging", Topic: "salaries", What: "salaries lags", Do: "Start it"},
				}
			},
			Allowed: func(context.Context, string) (func(string) bool, error) {
				return func(name string) bool { return name == "bank" }, nil
			},
		})
		synctest.Wait()
		got := textOf(get(p, "/").Body.String())
		if !strings.Contains(got, "Outage: 2 problems Outage bank is down. Start it. Warning An object") || strings.Contains(got, "salaries") {
			t.Errorf("got %s, want two problems, and only bank named", got)
		}
	})
}

func TestReplicatedObjectsAreListed(t *testing.T) {
	inBubble(t, func(t *testing.T, n *consoletest.Node) {
		n.Do(fsm.Command{Kind: fsm.KindPutTopic, Name: naming.ReplicatedPrefix + "shop.bank"})
		p := n.Serve(console.Options{})
		synctest.Wait()
		for path, want := range map[string]string{"/names": "shop. 1 name", "/names?under=shop.": "bank replicated object", "/names?q=BAN": "replicated object"} {
			if got := textOf(get(p, path).Body.String()); !strings.Contains(got, want) || strings.Contains(got, "Nothing is registered") {
				t.Errorf("%s: got no %q in %s", path, want, got)
			}
		}
	})
}

func TestPageOfReplicatedGroup(t *testing.T) {
	inBubble(t, func(t *testing.T, n *consoletest.Node) {
		n.Do(fsm.Command{Kind: fsm.KindPutTopic, Name: naming.ReplicatedPrefix + "bank"})
		addGroup(n, "bank", fsm.Alive)
		p := n.Serve(console.Options{
			Replicas: func(context.Context, string) ([]console.Replica, error) {
				return []console.Replica{{Address: "PYRO:x@h:1", InStep: true}}, nil
			},
			Describe: func(context.Context, string) (*console.Object, error) {
				return &console.Object{Methods: []console.Method{{Name: "deposit"}, {Name: "pc_set_state"}}}, nil
			},
		})
		synctest.Wait()
		got := textOf(get(p, "/name?name=bank").Body.String())
		for text, want := range map[string]bool{"A replicated object": true, "in sync": true, "deposit": true, "Members": false, "pc_set_state": false} {
			if strings.Contains(got, text) != want {
				t.Errorf("want %q shown: %v; got %s", text, want, got)
			}
		}
	})
}

func TestFullDiskIsListedOnce(t *testing.T) {
	inBubble(t, func(t *testing.T, n *consoletest.Node) {
		n.Do(fsm.Command{Kind: fsm.KindPutNode, Node: fsm.Node{ID: "n1"}})
		n.Do(fsm.Command{Kind: fsm.KindDiskFull, Node: fsm.Node{ID: "n1"}})
		p := n.Serve(console.Options{
			Facts: func() console.Facts { return console.Facts{Disk: 100e9, Free: 1e9} },
			Conditions: func() []naming.Condition {
				return []naming.Condition{{Kind: "disk_full", What: "The disk of node1 is full", Do: "Free disk space there"}}
			},
		})
		synctest.Wait()
		if got := textOf(get(p, "/").Body.String()); !strings.Contains(got, "1 problem Warning The disk of node1 is full") {
			t.Errorf("got %s", got)
		}
	})
}
