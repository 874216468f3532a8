// Command e2e runs the record service and twenty workstations on one machine, and breaks the
// service while people type.
package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/examples/internal/stage"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
)

func main() { stage.Main(play) }

func play(ctx context.Context, s *stage.Stage) error {
	// The workstations have stock Pyro, so the nodes pass their calls on.
	if err := s.StartNodes(ctx, 3, "--route", "records"); err != nil {
		return err
	}
	s.Say("starting 3 servers and 20 workstations")
	var servers []*stage.Program
	for i := range 3 {
		name := fmt.Sprintf("server%d", i+1)
		p, err := s.Serve(ctx, name, "records", name)
		if err != nil {
			return err
		}
		servers = append(servers, p)
	}
	for i := range 20 {
		name := fmt.Sprintf("ws%d", i+1)
		if err := s.User(name, "examples/laboratory/workstation.py", name); err != nil {
			return err
		}
	}

	var leader *stage.Program // the server that leads the service
	err := s.Play(ctx, nil,
		stage.Scene{At: 3 * time.Second, What: "kill -9 of the service's leader", Do: func(ctx context.Context) (err error) {
			if leader, err = working(ctx, s, servers); err != nil {
				return err
			}
			return leader.Kill(ctx)
		}},
		stage.Scene{At: 6 * time.Second, What: "it starts again, and stands by", Do: func(ctx context.Context) error { return leader.Start(ctx) }},
		stage.Scene{At: 9 * time.Second, What: "the leader hangs", Do: func(ctx context.Context) (err error) {
			if leader, err = working(ctx, s, servers); err != nil {
				return err
			}
			return leader.Signal(spawn.Pause)
		}},
		stage.Scene{At: 13 * time.Second, What: "it goes on", Do: func(context.Context) error { return leader.Signal(spawn.Resume) }},
		stage.Scene{At: 15 * time.Second, What: "kill -9 of the Raft leader", Do: s.KillLeader},
		stage.Scene{At: 18 * time.Second, What: "the node starts again", Do: s.StartNode},
		stage.Scene{At: 20 * time.Second, What: "kill -9 of all servers, which start again", Do: stage.Restart(servers...)},
		stage.Scene{At: 24 * time.Second, What: "the end"})
	if err := errors.Join(err, s.EndUsers()); err != nil {
		return err
	}
	s.PrintTable()
	typed := s.Said("typed ")
	s.Promise(fmt.Sprintf("each of %d lines that were typed is in its record once", len(typed)), checkLines(ctx, s, typed))
	s.Promise("every workstation was told of every change", checkTold(s.Said("missed ")))
	return nil
}

// working returns the server that works.
func working(ctx context.Context, s *stage.Stage, servers []*stage.Program) (*stage.Program, error) {
	members, err := s.Names.Members(ctx, "records")
	if err != nil {
		return nil, err
	}
	for _, m := range members {
		i := slices.IndexFunc(servers, func(p *stage.Program) bool { return p.Name == m.ID })
		if i >= 0 && !m.Standby {
			s.Say("      %s", m.ID)
			return servers[i], nil
		}
	}
	return nil, fmt.Errorf("no server works: %v", members)
}

// checkLines looks for what was typed in the records.
func checkLines(ctx context.Context, s *stage.Stage, typed []stage.Line) error {
	if len(typed) == 0 {
		return errors.New("nobody typed anything")
	}
	service := failover.New("records", s.Names, failover.Options{})
	defer service.Close()
	var records []struct {
		Name  string
		Lines []string
	}
	if err := service.Call(ctx, "all", &records); err != nil {
		return err
	}
	times := map[string]int{}
	for _, r := range records {
		for _, line := range r.Lines {
			times[r.Name+" "+line]++
		}
	}
	for _, line := range typed {
		if n := times[line.Text]; n != 1 {
			return fmt.Errorf("%q is there %d times", line.Text, n)
		}
	}
	return nil
}

// checkTold asks for the changes that workstations were not told of.
func checkTold(missed []stage.Line) error {
	if len(missed) == 0 {
		return nil
	}
	return fmt.Errorf("%s has missed change %s, and there are %d gaps in all", missed[0].User, missed[0].Text, len(missed))
}
