package console_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/outcomes"
	"github.com/pyro-cluster/pyro-cluster/internal/node/console"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/consoletest"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

func TestServiceHasCharts(t *testing.T) {
	inBubble(t, func(t *testing.T, n *consoletest.Node) {
		addGroup(n, "shop", fsm.Alive)
		addGroup(n, "idle", fsm.Alive)
		var isFailing atomic.Bool
		table := new(outcomes.Table)
		p := console.New(console.Options{
			Outcomes: table,
			Facts:    func() console.Facts { return console.Facts{} },
			Traffic:  func() console.Traffic { return console.Traffic{} },
			Conditions: func() []naming.Condition {
				if !isFailing.Load() {
					return nil
				}
				return []naming.Condition{{Kind: "service_raising", Object: "shop", What: "shop has begun to fail", Warning: true}}
			},
		})
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		go p.Run(ctx, n)
		time.Sleep(time.Second) // so that no report coincides with a sample
		report := func(d time.Duration, c outcomes.Counts) {
			for range d / (2 * time.Second) {
				table.Add(outcomes.Subject{Object: "shop"}, outcomes.Update{Counts: c})
				time.Sleep(2 * time.Second)
			}
		}

		report(time.Minute, outcomes.Counts{Succeeded: 40, Timed: 40, Seconds: 40 * 0.003})
		wantText(t, p, "/name?name=shop", "Calls per second all 20 failed 0", "Latency mean 3 ms")

		isFailing.Store(true)
		report(time.Minute, outcomes.Counts{Reported: 30}) // no server has timed these calls
		wantText(t, p, "/name?name=shop", "Calls per second all 15 failed 15", "Latency mean –", "shop has begun to fail. Note, for")
		if page := get(p, "/name?name=shop").Body.String(); strings.Count(page, `<line class="mark`) != 2 || strings.Contains(page, "NaN") {
			t.Errorf("want the problem marked in both charts, got\n%s", page)
		}

		time.Sleep(31 * time.Minute)
		for _, name := range []string{"shop", "idle"} {
			if strings.Contains(get(p, "/name?name="+name).Body.String(), "per second") {
				t.Errorf("%s has a chart, but has had no calls for half an hour", name)
			}
		}
	})
}
