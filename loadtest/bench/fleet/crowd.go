//go:build linux

package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
	"github.com/pyro-cluster/pyro-cluster/loadtest/bench/internal/measure"
	"github.com/pyro-cluster/pyro-cluster/loadtest/bench/internal/pki"
)

const (
	crowdCommand = "crowd" // the argument that makes this program a crowd
	reportPrefix = "report "
)

// crowd is a child process with many programs of one role.
type crowd struct {
	*spawn.Process
	orders *json.Encoder
}

type crowdConfig struct {
	System string
	Role   role
	Nodes  []string
	Keys   pki.Dir
}

// order makes a crowd start or stop programs, without waiting for them.  An empty order only gets a report.
type order struct {
	Start      int
	StopOldest bool
}

func startCrowd(config crowdConfig) (*crowd, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	cmd := exec.Command(self, crowdCommand)
	input, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	c := &crowd{orders: json.NewEncoder(input)}
	if err := c.orders.Encode(config); err != nil {
		return nil, err
	}
	c.Process, err = spawn.Start(string(config.Role)+"s", cmd)
	return c, err
}

func (c *crowd) ask(ctx context.Context, o order) (report, error) {
	var r report
	if err := c.orders.Encode(o); err != nil {
		return r, fmt.Errorf("%s: %w\n%s", c.Name, err, c.Tail())
	}
	// A report that is left unread would be taken for the answer to the next order.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), measure.Timeout)
	defer cancel()
	line, err := c.Line(ctx, reportPrefix)
	if err != nil {
		return r, err
	}
	err = json.Unmarshal([]byte(line), &r)
	return r, err
}

// grow starts programs, and waits until they are ready.
func (c *crowd) grow(ctx context.Context, programs int) error {
	if _, err := c.ask(ctx, order{Start: programs}); err != nil {
		return err
	}
	return measure.Await(ctx, func(ctx context.Context) error {
		r, err := c.ask(ctx, order{})
		if r.Counts[starting] > 0 {
			return fmt.Errorf("%d %s do not get ready: %s", r.Counts[starting], c.Name, r.LastError)
		}
		return err
	})
}
