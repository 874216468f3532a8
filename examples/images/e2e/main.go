// Command e2e runs the managers, machines and operators on one machine, and kills some of them.
package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/pyro-cluster/pyro-cluster/examples/images"
	"github.com/pyro-cluster/pyro-cluster/examples/internal/stage"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

const gb = 400 // each machine's capacity

func main() { stage.Main(play) }

func play(ctx context.Context, s *stage.Stage) error {
	// The operators' programs are in stock Python, so the nodes pass their calls on.
	if err := s.StartNodes(ctx, 3, "--route", "images"); err != nil {
		return err
	}
	s.Say("starting 3 managers, 5 machines and 4 operators")
	var machines, managers []*stage.Program
	for i := range 5 {
		name := fmt.Sprintf("m%d", i+1)
		disk := filepath.Join(s.Dir, name)
		if err := os.Mkdir(disk, 0o755); err != nil {
			return err
		}
		p, err := s.Serve(ctx, name, "machine", name, strconv.Itoa(gb), disk)
		if err != nil {
			return err
		}
		machines = append(machines, p)
	}
	for i := range 3 {
		p, err := s.Serve(ctx, fmt.Sprintf("manager%d", i+1), "manager")
		if err != nil {
			return err
		}
		managers = append(managers, p)
	}
	for _, name := range []string{"ada", "grace", "guido", "irmen"} {
		if err := s.User(name, "examples/images/order.py", name); err != nil {
			return err
		}
	}
	var killed *stage.Program
	// A server is being installed, and the machine or the manager dies that works on it.
	strike := func(ctx context.Context, manager bool) error {
		for _, m := range machines {
			m.Skip()
		}
		machine, server, err := stage.First(ctx, "installing ", machines...)
		if err != nil {
			return err
		}
		killed = machine
		if manager {
			if killed, _, err = stage.First(ctx, "installing "+server+" on", managers...); err != nil {
				return err
			}
		}
		s.Say("      %s: %s was being installed on %s", killed.Name, server, machine.Name)
		return killed.Kill(ctx)
	}
	restart := func(ctx context.Context) error { return killed.Start(ctx) }
	err := s.Play(ctx, nil,
		stage.Scene{At: 3 * time.Second, What: "kill -9 of a manager during a job", Do: func(ctx context.Context) error { return strike(ctx, true) }},
		stage.Scene{At: 6 * time.Second, What: "the manager starts again", Do: restart},
		stage.Scene{At: 8 * time.Second, What: "kill -9 of a machine during a job", Do: func(ctx context.Context) error { return strike(ctx, false) }},
		stage.Scene{At: 14 * time.Second, What: "the machine starts again", Do: restart},
		stage.Scene{At: 16 * time.Second, What: "kill -9 of the node that routes orders", Do: s.KillFirst},
		stage.Scene{At: 19 * time.Second, What: "the node starts again", Do: s.StartNode},
		stage.Scene{At: 21 * time.Second, What: "kill -9 of the Raft leader", Do: s.KillLeader},
		stage.Scene{At: 24 * time.Second, What: "the end"})
	if err := errors.Join(err, s.EndUsers()); err != nil {
		return err
	}
	s.PrintTable()
	ordered := s.Said("has ")
	s.Promise(fmt.Sprintf("each of %d servers that were ordered is there once", len(ordered)), checkServers(os.DirFS(s.Dir), ordered))
	s.Promise("no machine has more servers than it has room for", checkRoom(ctx, s.Names))
	return nil
}

// checkServers looks for the servers on the disks of all machines.
func checkServers(disks fs.FS, ordered []stage.Line) error {
	if len(ordered) == 0 {
		return errors.New("nobody got a server")
	}
	for _, line := range ordered {
		var server, machine string
		var gb int
		if _, err := fmt.Sscan(line.Text, &server, &gb, &machine); err != nil {
			return err
		}
		files, err := fs.Glob(disks, "m?/"+server)
		if err != nil {
			return err
		}
		if want := machine + "/" + server; len(files) != 1 || files[0] != want {
			return fmt.Errorf("%s got %s, and there is %v", line.User, want, files)
		}
		image, err := fs.ReadFile(disks, files[0])
		if err != nil {
			return err
		}
		if n := bytes.Count(image, []byte("\n")); n != gb {
			return fmt.Errorf("%s has %d GB of its image, and %d were ordered", server, n, gb)
		}
	}
	return nil
}

// checkRoom compares the room that the servers take with that of the machines.
func checkRoom(ctx context.Context, names *naming.Client) error {
	servers, err := names.List(ctx, naming.Query{Prefix: "server."})
	if err != nil {
		return err
	}
	taken := map[string]int{}
	for _, server := range servers {
		taken[images.Tag(server, "on:")] += images.GB(server, "gb:")
	}
	for machine, n := range taken {
		entry, err := names.Lookup(ctx, "machine."+machine)
		if err != nil {
			return err
		}
		if free := images.GB(entry, "free:"); free < 0 || free+n != gb {
			return fmt.Errorf("%s has %d GB, of which its servers take %d, and %d are said to be free", machine, gb, n, free)
		}
	}
	return nil
}
