package main

import (
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pyro-cluster/pyro-cluster/cmd/pyro-cluster/support"
	"github.com/pyro-cluster/pyro-cluster/cmd/pyro-cluster/top"
	"github.com/pyro-cluster/pyro-cluster/core"
)

func newTop(g *globals) *cobra.Command {
	return without(top.New(top.Program{
		Client: g.client, Error: g.viewsError, Print: g.print,
		Proxy:  func() (core.ProxyOptions, error) { return g.secureFor(g.nodes).client() },
		IsJSON: func() bool { return g.output == "json" }, Usage: usageError, Exactly: exactly, Choice: choice,
	}), "timeout")
}

func newSupport(g *globals) *cobra.Command {
	return newGroup("support", "Gather what somebody needs to help with a cluster", support.Long, support.Bundle(support.Program{
		Version: programVersion(), Client: g.client, Proxy: g.secure.client, Events: g.withEvents, Context: g.context, Origin: origin,
		Print: g.print, Usage: usageError, Error: g.viewsError,
	}))
}

// viewsError makes an error of [naming.Client.Views] say what other commands say when no node answers.
func (g *globals) viewsError(err error) error {
	e, ok := errors.AsType[*core.TransportError](err)
	if !ok {
		return namingError(err, g.nodes)
	}
	code, hint := classifyUnreachable(e, "--secret-file", hintReach)
	return &failure{code, fmt.Errorf("no answer from %s: %w", strings.Join(g.nodes, ","), rootCause(e)), hint}
}

func choice(value *string, allowed ...string) pflag.Value { return &enum{value, allowed} }
