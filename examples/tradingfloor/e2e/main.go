// Command e2e runs the trading floor on this machine, kills parts of it, and checks that the book
// has what the desktops have traded, to the euro.
package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/pyro-cluster/pyro-cluster/examples/internal/stage"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
)

const desktops = 20

func main() { stage.Main(tell) }

func tell(ctx context.Context, s *stage.Stage) error {
	// The desktops are stock Pyro programs.  Nodes pass their calls on to a server that is alive.
	if err := s.StartNodes(ctx, 3, "--route", "calculator", "--route", "book"); err != nil {
		return err
	}
	s.Say("starting 12 servers")
	floor := map[string]*stage.Program{}
	for _, p := range []struct {
		program string
		copies  int
	}{{"market", 2}, {"calculator.py", 5}, {"book", 3}, {"credit", 2}} {
		for i := range p.copies {
			name := fmt.Sprint(p.program, " ", i+1)
			program, err := s.Serve(ctx, name, path(p.program))
			if err != nil {
				return err
			}
			floor[name] = program
		}
	}
	s.Say("starting %d desktops and a spreadsheet", desktops)
	for i := range desktops {
		if err := s.User(fmt.Sprint("desk ", i+1), path("desktop.py"), fmt.Sprint("desk ", i+1)); err != nil {
			return err
		}
	}
	nodes, err := s.Names.Nodes(ctx)
	if err != nil {
		return err
	}
	var gateways []string
	for _, n := range nodes {
		gateways = append(gateways, "http://"+n.HTTPAddress)
	}
	if err := s.User("spreadsheet", append([]string{path("sheet.py")}, gateways...)...); err != nil {
		return err
	}
	if err := s.Play(ctx, nil,
		stage.Scene{At: 6 * time.Second, What: "a calculator is killed and started again", Do: stage.Restart(floor["calculator.py 1"])},
		stage.Scene{At: 9 * time.Second, What: "a calculator hangs", Do: func(context.Context) error { return floor["calculator.py 2"].Signal(spawn.Pause) }},
		stage.Scene{At: 12 * time.Second, What: "the market is killed: the other one takes over", Do: floor["market 1"].Kill},
		stage.Scene{At: 16 * time.Second, What: "a replica of the book is killed and started again", Do: stage.Restart(floor["book 1"])},
		stage.Scene{At: 19 * time.Second, What: "all replicas of the book are killed and started again", Do: stage.Restart(floor["book 1"], floor["book 2"], floor["book 3"])},
		stage.Scene{At: 23 * time.Second, What: "the server of the spreadsheets is killed and started again", Do: stage.Restart(floor["credit 1"])},
		stage.Scene{At: 26 * time.Second, What: "the leader is killed", Do: s.KillLeader},
		stage.Scene{At: 30 * time.Second, What: "the end"},
	); err != nil {
		return err
	}
	if err := s.EndUsers(); err != nil {
		return err
	}
	s.PrintTable()
	var wrong error
	if said := s.Said("wrong "); len(said) > 0 {
		wrong = fmt.Errorf("%d desktops found an error, the first one is %s: %s", len(said), said[0].User, said[0].Text)
	}
	s.Promise("after each trade the book had what the desktop had", wrong)
	traded, err := addUp(s.Said("traded "))
	if err != nil {
		return err
	}
	s.Say("%d trades", traded.Ticket)
	s.Promise("each replica of the book has what the desktops have traded", checkReplicas(ctx, s.Names, traded))
	s.Promise("so has the table in the spreadsheet", checkTable(ctx, gateways, traded))
	return nil
}

// path returns where a script lies.  Other programs lie beside this one.
func path(program string) string {
	if strings.HasSuffix(program, ".py") {
		return "examples/tradingfloor/" + program
	}
	return program
}
