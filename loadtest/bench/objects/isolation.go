package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os/exec"
)

// isolated returns the command for one of Restate's programs, or an error if that could reach a
// network: by default Restate sends telemetry, and probes for a route to the outside.  The command
// inherits no variables, so no proxy and none of the user's Restate settings.
func isolated(ctx context.Context, home, program string, args ...string) (*exec.Cmd, error) {
	interfaces, err := net.Interfaces()
	if err == nil {
		err = onlyLoopback(interfaces)
	}
	if err != nil {
		return nil, fmt.Errorf("refusing to run Restate outside a network namespace with loopback alone: %w: use scripts/bench-peers.sh", err)
	}
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Env = []string{"HOME=" + home, "DO_NOT_TRACK=true"}
	return cmd, nil
}

// onlyLoopback also rejects an interface that is down, since it may come up during the run.
func onlyLoopback(interfaces []net.Interface) error {
	for _, i := range interfaces {
		if i.Flags&net.FlagLoopback == 0 {
			return fmt.Errorf("found the interface %s", i.Name)
		}
	}
	if len(interfaces) == 0 || interfaces[0].Flags&net.FlagUp == 0 {
		return errors.New("loopback is down")
	}
	return nil
}
