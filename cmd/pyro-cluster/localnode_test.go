package main

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/server/servertest"
)

func TestAdminCommandsPreferLocalNode(t *testing.T) {
	t.Parallel()
	root := newRoot(newEnv(env.ThisMachine()))
	for _, path := range append([]string{"acl set"}, adminCommands...) {
		if cmd, _, err := root.Find(strings.Fields(path)); err != nil || !isAdminCommand(cmd) {
			t.Errorf("%q is no administrative command: %v", path, err)
		}
	}

	local := servertest.Start(t, 1).Leader()
	all := []string{"203.0.113.1:9090", local.Addr(), "[2001:db8::1]"} // only the local one is dialed
	chosen := func(timeout time.Duration) string {
		e := &env.Env{Nodes: slices.Clone(all), Timeout: timeout}
		preferLocalNodes(t.Context(), e)
		return strings.Join(e.Nodes, ",")
	}
	eventually(t, "the chosen nodes", local.Addr(), func() string { return chosen(time.Minute) })
	local.Kill()
	if got := chosen(50 * time.Millisecond); got != strings.Join(all, ",") {
		t.Errorf("with a dead local node: got %s, want all", got)
	}
}
