// Command manager is one of several managers, which answer to one name. It decides on which machine
// a server is installed, and sees to it that the installation is finished.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"regexp"
	"strconv"
	"strings"
	"time"

	pc "github.com/pyro-cluster/pyro-cluster"
	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/examples/images"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/naming"
	"github.com/pyro-cluster/pyro-cluster/replica"
)

func main() {
	ctx := context.Background()
	cluster, err := pc.Connect(ctx, pc.ConnectOptions{})
	if err != nil {
		log.Fatal(err)
	}
	defer cluster.Close()
	err = pc.Serve(ctx, "images", &Manager{cluster.Names}, pc.Options{
		// An order may be sent again, to any manager: that is all it takes to survive the death of one.
		Idempotent: []string{"order"},
		Adjust: func(o *replica.Options) {
			o.Ready = func(uris map[string]python.URI) { fmt.Println("serving", uris["images"]) }
		},
	})
	if err != nil {
		log.Fatal(err)
	}
}

// Manager remembers nothing between two calls: the name server does, see package images.
type Manager struct{ names *naming.Client }

var validName = regexp.MustCompile(`^[a-z][a-z0-9-]*$`)

// Order installs an image as a new server, and returns the machine that has it. When there is such
// a server already, or half of it, Order finishes the work.
func (m *Manager) Order(ctx context.Context, server, image string, gb int) (machine string, err error) {
	if !validName.MatchString(server) || gb < 1 {
		return "", python.ValueError.New("no server can have the name %q and %d GB", server, gb)
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for {
		machine, err = m.place(ctx, server, gb)
		if errors.Is(err, naming.ErrConflict) || errors.Is(err, naming.ErrUnknownName) {
			continue // another manager was faster, or the machine has just gone: look again
		}
		if err != nil {
			return "", err
		}
		fmt.Println("installing", server, "on", machine)
		err = m.install(ctx, machine, server, image, gb)
		switch core.OutcomeOf(err) {
		case core.CallOK, core.CallException: // the machine has answered
			return machine, err
		}
		// The machine has died. It goes on when it is back, or the server gets another one.
	}
}

// place returns the machine that has a server. A server that has none gets the machine with most
// room.
func (m *Manager) place(ctx context.Context, server string, gb int) (string, error) {
	old, err := m.names.Lookup(ctx, "server."+server)
	if err == nil {
		machine := images.Tag(old, "on:")
		if _, err := m.names.Lookup(ctx, "machine."+machine); !errors.Is(err, naming.ErrUnknownName) {
			return machine, err
		}
		// The machine died before the server was finished.
	} else if !errors.Is(err, naming.ErrUnknownName) {
		return "", err
	}
	best, err := m.roomiest(ctx)
	if err != nil {
		return "", err
	}
	free := images.GB(best, "free:")
	if free < gb {
		return "", python.ValueError.New("no machine has %d GB free", gb)
	}
	// The server gets the room, and both are known, or nothing happens.
	var t naming.Transaction
	t.If(best.Name, best.Revision)
	t.If("server."+server, old.Revision)
	t.SetTags(best.Name, "free:"+strconv.Itoa(free-gb))
	machine := strings.TrimPrefix(best.Name, "machine.")
	t.Register("server."+server, best.URI, "on:"+machine, "gb:"+strconv.Itoa(gb))
	_, err = m.names.Transact(ctx, &t)
	return machine, err
}

// roomiest returns the machine that has most room.
func (m *Manager) roomiest(ctx context.Context) (best naming.Entry, err error) {
	machines, err := m.names.List(ctx, naming.Query{Prefix: "machine."})
	if err != nil {
		return best, err
	}
	for _, machine := range machines {
		if best.Name == "" || images.GB(machine, "free:") > images.GB(best, "free:") {
			best = machine
		}
	}
	if best.Name == "" {
		return best, python.ValueError.New("there is no machine")
	}
	return m.names.Lookup(ctx, best.Name) // with its revision
}

func (m *Manager) install(ctx context.Context, machine, server, image string, gb int) error {
	agent := failover.New("machine."+machine, m.names, failover.Options{ReachTimeout: 2 * time.Second})
	defer agent.Close()
	return agent.Call(ctx, "install", nil, server, image, gb)
}
