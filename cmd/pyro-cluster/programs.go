package main

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/pyro-cluster/pyro-cluster/cluster"
	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/display"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/agents"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/audit"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/contracts"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/exports"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/gateway"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/manual"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/replicate"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/rights"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/support"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/tls"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/top"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/topics"
	"github.com/pyro-cluster/pyro-cluster/internal/node/authn"
	"github.com/pyro-cluster/pyro-cluster/internal/node/introspect"
)

// The commands in this file have their own packages, which are released API.  Each package declares
// its dependencies in a Program struct, which is filled here from [globals].  A new command needs
// neither a package nor a Program.

func newACL(g *globals) *cobra.Command {
	return newGroup("acl", "Manage the access control list (ACL)", aclHelp, rights.Commands(rights.Program{
		Connect: g.withClient, Print: g.print, Exactly: exactly, Usage: usageError, Refused: exitStatus(exitRefused), Offline: offline,
	})...)
}

func newAgent(g *globals) *cobra.Command {
	return newGroup("agent", "Run mobile agents: WebAssembly programs that move between machines", agentHelp, agents.Commands(agents.Program{
		Names: g.client, Proxy: g.objectProxy, Ask: g.withClient, Print: g.print, Row: row, Value: jsonValue, Result: g.printResult, Text: printableText,
		Usage: usageError, Bind: bindError, Exactly: exactly, Without: without, Service: asService,
		Topics: func() (*events.Client, error) {
			proxy, err := g.nodeProxy()
			if err != nil {
				return nil, err
			}
			return events.NewClient(g.nodes, events.ClientOptions{Proxy: proxy, FromLeader: true, SilenceTimeout: 300 * time.Millisecond})
		},
		HostProxy: func(host python.URI) (core.ProxyOptions, error) {
			opts, err := g.nodeProxy()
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
			// --secret-file has only the host's own secret.  The nodes verify those of its clients.
			s := &g.secure
			onlyTLS := &security{cert: s.cert, key: s.key, ca: s.ca, commonName: s.commonName, log: s.log}
			return onlyTLS.protect(clientCA, opts)
		},
	})...)
}

func newAudit(g *globals) *cobra.Command {
	return audit.Command(audit.Program{
		Print: g.print, Usage: usageError, Offline: offline, Damaged: func(err error) error { return &failure{exitDamaged, err, ""} },
	})
}

func newContract(g *globals) *cobra.Command {
	f := &callFlags{}
	cmd := contracts.New(contracts.Program{
		Ask: func(cmd *cobra.Command, object string) (core.Metadata, error) {
			d, err := g.describeArg(cmd, object, f)
			if err != nil {
				return core.Metadata{}, err
			}
			return d.meta, nil
		},
		Print: g.print, Exactly: exactly, Differ: exitStatus(exitFailed),
	})
	cmd.Args, cmd.RunE = subcommandArgs, showHelp
	f.addHandshake(cmd.PersistentFlags())
	return cmd
}

func newEvents(g *globals) *cobra.Command {
	cmd := newGroup("events", "Publish and subscribe to events; inspect jobs and dead letters", eventsHelp, topics.Commands(topics.Program{
		Connect: g.withEvents, Context: g.context, TypedTimeout: g.typedTimeout, Print: g.print, Row: row, IsJSON: g.isJSON,
		Value: jsonValue, JSON: introspect.JSON, Text: printableText, Usage: usageError, Exactly: exactly, Choice: choice,
		WithoutOutput:      func(cmd *cobra.Command) *cobra.Command { return without(cmd, "output") },
		IsHandshakeFailure: isHandshakeFailure,
	})...)
	cmd.SuggestFor = []string{"jobs", "queue", "topics"}
	return cmd
}

// exportsProgram is for "ns export" and "ns import".
func (g *globals) exportsProgram() exports.Program {
	return exports.Program{
		Connect: g.withClient, Client: g.client, Backup: g.readOrTakeBackup, Print: g.print, Exactly: exactly, URI: parseURI, Count: display.Count,
		File: fileError, Failed: failWith(exitFailed), Answer: func(err error) error { return namingError(err, g.nodes) },
	}
}

func newGateway(g *globals) *cobra.Command {
	return without(gateway.New(gateway.Program{Names: g.client, Proxy: g.objectProxy, Bind: bindError, Usage: usageError, Exactly: exactly}), "output")
}

func newManual() *cobra.Command {
	return without(manual.New(manual.Program{
		Version: programVersion(),
		Flags:   flagsOf,
		Variable: func(cmd *cobra.Command, flag string) string {
			if !settable(cmd, flag) {
				return ""
			}
			return variable(cmd, flag)
		},
		Exactly: exactly,
	}), append([]string{"ns", "output", "timeout"}, securityFlags...)...)
}

func newReplicate(g *globals) *cobra.Command {
	return replicate.New(replicate.Program{
		Ask: g.withNodes, Print: g.print, Exactly: exactly, Usage: usageError,
		PrintValue: func(cmd *cobra.Command, v any) error { return g.printResult(cmd.Context(), cmd.OutOrStdout(), v) },
	})
}

func newSupport(g *globals) *cobra.Command {
	return newGroup("support", "Collect diagnostics for troubleshooting", support.Help, support.Bundle(support.Program{
		Version: programVersion(), Client: g.client, Proxy: g.nodeProxy, Events: g.withEvents, Context: g.context, Origin: origin,
		Print: g.print, Usage: usageError, Error: g.viewsError,
	}))
}

func newTLS(g *globals) *cobra.Command {
	return offline(newGroup("tls", "Manage the CA and the certificates of a cluster", tlsHelp, tls.Commands(tls.Program{
		Print: g.print, Row: row, Exactly: exactly, Usage: usageError, NotFound: failWith(exitNotFound), Choice: choice, Offline: offline,
		NodeURI: cluster.DefaultNodeURI,
	})...))
}

func newTop(g *globals) *cobra.Command {
	return without(top.New(top.Program{
		Client: g.client, Proxy: g.nodeProxy, Error: g.viewsError, Print: g.print, IsJSON: g.isJSON, Usage: usageError, Exactly: exactly, Choice: choice,
	}), "timeout")
}
