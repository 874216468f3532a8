package main

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pyro-cluster/pyro-cluster/internal/base/text/spelling"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
)

// guard is a flag without which a command runs unprotected, and shows no sign of it.
type guard struct {
	flag     string
	commands []string
	ifOff    string
}

var guards = []guard{
	{"secret-file", []string{"server", "keeper", "agent host"}, "clients need no secret"},
	{"tls-cert", []string{"server", "keeper", "agent host"}, "clients connect without TLS"},
	{"tls-client-ca", []string{"server", "agent host"}, "clients need no certificate"},
	{"tls-ca", []string{"server"}, "servers are called without TLS"},
	{"node-cert", []string{"server"}, "other nodes need no certificate"},
	{"acl-file", []string{"server"}, "this node installs no ACL"},
	{"audit-log", []string{"server"}, "there is no audit log"},
	{"backup-dir", []string{"server"}, "no backups are saved"},
	{"gateway-key-file", []string{"server", "gateway"}, "the gateway needs no key"},
	{"may", []string{"agent host"}, "agents may do all that their signers allow"},
}

// guardsOf returns the guards of a command whose settings are loaded.
func guardsOf(cmd *cobra.Command) []guard {
	name := strings.TrimPrefix(cmd.CommandPath(), cmd.Root().Name()+" ")
	var own []guard
	for _, g := range guards {
		if slices.Contains(g.commands, name) {
			own = append(own, g)
		}
	}
	secret := cmd.Flags().Lookup("secret-file")
	sendsSecret := env.Settable(cmd, "ns") && secret != nil && flagText(secret) != ""
	if sendsSecret {
		own = append(own, guard{flag: "tls-ca", ifOff: "the secret is sent without TLS"})
	}
	return own
}

// checkGuards refuses a guard whose variable is misspelt, or whose value is empty, as that of an unset shell variable is.
// Only --tls-ca may be empty: it concerns outgoing connections, and an empty flag is how to override its variable.
func checkGuards(machine env.Machine, cmd *cobra.Command) error {
	for _, g := range guardsOf(cmd) {
		if cause := emptySetting(machine, cmd, g.flag); cause != "" && g.flag != "tls-ca" {
			return env.UsageError(errors.New(cause), "give it a value, or remove it if you intend that "+g.ifOff)
		}
		if cause := misspeltVariable(machine, cmd, g.flag); cause != "" {
			return env.UsageError(errors.New(cause), "rename the variable, or unset it if you intend that "+g.ifOff)
		}
	}
	return nil
}

// warnOfDisabledGuards names each guard that is off because its value is empty.
func warnOfDisabledGuards(machine env.Machine, cmd *cobra.Command, log *slog.Logger) {
	for _, g := range guardsOf(cmd) {
		if cause := emptySetting(machine, cmd, g.flag); cause != "" {
			log.Warn(g.ifOff + ", because " + cause)
		}
	}
}

// emptySetting describes the empty flag, key or variable that has left a flag without a value.  It
// returns "" if there is none.
func emptySetting(machine env.Machine, cmd *cobra.Command, flag string) string {
	f := cmd.Flags().Lookup(flag)
	if flagText(f) != "" {
		return ""
	}
	if env.Origin(f) != "default" {
		return fmt.Sprintf("--%s is empty (%s)", flag, env.Origin(f))
	}
	own := env.Variable(cmd, flag)
	if value, isSet := machine.Variables[own]; isSet && strings.TrimSpace(value) == "" {
		return own + " is empty"
	}
	return ""
}

// misspeltVariable describes a variable that seems to be meant for a flag without a value.  It returns
// "" if there is none.
func misspeltVariable(machine env.Machine, cmd *cobra.Command, flag string) string {
	if flagText(cmd.Flags().Lookup(flag)) != "" {
		return ""
	}
	own := env.Variable(cmd, flag)
	for _, name := range slices.Sorted(maps.Keys(machine.Variables)) {
		if name != own && machine.Variables[name] != "" && isMeantFor(cmd, flag, name) {
			return fmt.Sprintf("this command reads %s, and not %s", own, name)
		}
	}
	return ""
}

// isMeantFor reports whether a variable that does not set a flag of cmd looks as if it should.
func isMeantFor(cmd *cobra.Command, flag, name string) bool {
	words := strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
	withoutCommand := env.VariablePrefix + words
	if name == withoutCommand {
		return true
	}
	isOurs := strings.HasPrefix(name, env.VariablePrefix) || strings.HasPrefix(name, "PYRO_CLUSTER_")
	if !isOurs || slices.Contains(variables(cmd.Root()), name) {
		return false
	}
	lacksSuffix := name+"_FILE" == withoutCommand
	maxTypos := min(2, len(words)/3) // A short name is close to many others.
	hasTypo := min(spelling.Distance(env.Variable(cmd, flag), name), spelling.Distance(withoutCommand, name)) <= maxTypos
	return lacksSuffix || hasTypo || strings.Contains(name, "_"+words)
}
