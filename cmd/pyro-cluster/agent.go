package main

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"

	agentscmd "github.com/pyro-cluster/pyro-cluster/cmd/pyro-cluster/agents"
	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/internal/authn"
)

func newAgent(g *globals) *cobra.Command {
	return newGroup("agent", "Send programs to other machines, where they work and move on", agentscmd.Long, agentscmd.Commands(agentscmd.Program{
		Names: g.client,
		Topics: func() (*events.Client, error) {
			proxy, err := g.secure.client()
			if err != nil {
				return nil, err
			}
			return events.NewClient(g.nodes, events.ClientOptions{Proxy: proxy, FromLeader: true, SilenceTimeout: 300 * time.Millisecond})
		},
		Proxy: func() (core.ProxyOptions, error) {
			opts, err := g.secure.client()
			return withoutSecret(opts), err
		},
		HostProxy: func(host python.URI) (core.ProxyOptions, error) {
			opts, err := g.secureFor(g.nodes).client()
			if err != nil {
				return opts, err
			}
			if opts, err = authn.ForServer(opts, host); err != nil {
				return opts, usageError(fmt.Errorf("--secret-file: %w", err), "agent hosts need a secret with 16 bytes or more after the name")
			}
			return opts, nil
		},
		HasSecret: func() bool { return g.secureFor(g.nodes).secretFile != "" },
		Serve: func(clientCA string, opts *core.DaemonOptions) error {
			own := g.secure
			own.secretFile = "" // the file has only the host's own secret, so the nodes verify those of its clients
			return own.protect(clientCA, opts)
		},
		Ask: g.withClient, Print: g.print, Row: row, Value: jsonValue, Result: g.printResult, Text: printableText, Usage: usageError, Bind: bindError,
		Exactly: exactly, Without: without, Service: asService,
	})...)
}
