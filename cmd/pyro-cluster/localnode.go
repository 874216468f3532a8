package main

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
)

// adminCommands and their subcommands prefer a node on this machine.  By default, and under an ACL
// rule for "local", only a local node permits them.
var adminCommands = []string{
	"acl", "backup save", "replicate", "ns drain", "ns resume", "events create", "events remove", "events purge",
	"cluster transfer", "cluster remove", "cluster drain", "cluster undrain", "cluster page",
}

// localNodeTimeout bounds the search for a node on this machine.
const localNodeTimeout = 2 * time.Second

func isAdminCommand(cmd *cobra.Command) bool {
	_, path, _ := strings.Cut(cmd.CommandPath(), " ")
	return slices.ContainsFunc(adminCommands, func(c string) bool { return strings.HasPrefix(path+" ", c+" ") })
}

// preferLocalNodes narrows e.Nodes to the nodes on this machine, if they answer.
func preferLocalNodes(ctx context.Context, e *env.Env) {
	if len(e.Nodes) < 2 {
		return
	}
	local := localNodes(ctx, e.Nodes)
	if len(local) == 0 || len(local) == len(e.Nodes) {
		return
	}
	c, err := e.ClientOf(local)
	if err != nil {
		return // the command reports it
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(ctx, min(localNodeTimeout, e.Timeout))
	defer cancel()
	if _, err := c.Nodes(ctx); err == nil {
		e.Nodes = local
	}
}

// localNodes returns the nodes whose host has only addresses of this machine.
func localNodes(ctx context.Context, nodes []string) []string {
	ctx, cancel := context.WithTimeout(ctx, localNodeTimeout)
	defer cancel()
	own, _ := net.InterfaceAddrs() // after an error, only loopback addresses count as local
	isRemote := func(ip netip.Addr) bool {
		return !ip.IsLoopback() && !slices.ContainsFunc(own, func(a net.Addr) bool {
			network, ok := a.(*net.IPNet)
			return ok && network.IP.Equal(ip.AsSlice())
		})
	}
	local := make([]string, len(nodes))
	var resolving sync.WaitGroup
	for i, node := range nodes {
		resolving.Go(func() {
			host, _, err := net.SplitHostPort(node)
			if err != nil {
				host = strings.Trim(node, "[]")
			}
			if ips, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host); err == nil && !slices.ContainsFunc(ips, isRemote) {
				local[i] = node
			}
		})
	}
	resolving.Wait()
	return slices.DeleteFunc(local, func(node string) bool { return node == "" })
}
