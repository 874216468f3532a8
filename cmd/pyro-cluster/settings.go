package main

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/builds"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/serveenv"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/spelling"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/yamlfile"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/internal/client/settings"
)

// set assigns a value from a variable or a file, as if it had been typed.  An error begins with what,
// which names the setting as the user wrote it.
func set(flags *pflag.FlagSet, name, value, what, from string) error {
	if err := flags.Set(name, value); err != nil {
		if invalid, ok := errors.AsType[*pflag.InvalidValueError](err); ok {
			err = invalid.Unwrap()
		}
		return env.UsageError(fmt.Errorf("%s is %q: %w", what, value, err), "correct it")
	}
	env.SetOrigin(flags.Lookup(name), from)
	return nil
}

// settingsLoader fills in the flags that were not typed, and shows where each value came from.
type settingsLoader struct{ env *env.Env }

// install gives all flags the common parsers, and makes each command load its settings before it checks
// its arguments.  Under "config show" the command only prints them.
func (st settingsLoader) install(cmd *cobra.Command) {
	cmd.Flags().VisitAll(env.UseParsers)
	cmd.PersistentFlags().VisitAll(env.UseParsers)
	if check, run := cmd.Args, cmd.RunE; check != nil && run != nil {
		cmd.Args = func(cmd *cobra.Command, args []string) error {
			if err := st.load(cmd); err != nil || st.shows() {
				return err
			}
			return check(cmd, args)
		}
		cmd.RunE = func(cmd *cobra.Command, args []string) error {
			if st.shows() {
				return st.printConfig(cmd)
			}
			if err := checkGuards(st.env.Machine, cmd); err != nil {
				return err
			}
			st.env.Security.Log = warnings(cmd)
			if !env.IsServer(cmd) { // a node warns in its own log, which may be JSON
				warnOfDisabledGuards(st.env.Machine, cmd, warnings(cmd))
			}
			if isAdminCommand(cmd) {
				preferLocalNodes(cmd.Context(), st.env)
			}
			return st.env.Traced(cmd, func() error { return run(cmd, args) })
		}
	}
	for _, c := range cmd.Commands() {
		st.install(c)
	}
}

func (st settingsLoader) shows() bool {
	return st.env.Mode == env.ModeShow || st.env.Mode == env.ModeShowOrigins
}

// load fills in the flags that were not typed: from variables, then from a server's configuration file,
// then from a context.
func (st settingsLoader) load(cmd *cobra.Command) error {
	flags := cmd.Flags()
	typedContext := flags.Changed("context")
	if typedContext && flags.Changed("ns") {
		return env.UsageError(errors.New("--context and --ns exclude each other"), "give one of them")
	}
	connects := env.Settable(cmd, "ns")
	var err error
	flags.VisitAll(func(f *pflag.Flag) {
		name := env.Variable(cmd, f.Name)
		if f.Name == "new-contract" && st.env.Machine.Variables[name] == "" {
			name = env.NewContractVariable
		}
		value := st.sources().Variable(name)
		isOfConnection := (connects || typedContext) && slices.Contains(env.ConnectionFlags, f.Name)
		if err != nil || f.Changed || value == "" || !env.Settable(cmd, f.Name) || isOfConnection {
			return
		}
		err = set(flags, f.Name, value, name, name)
	})
	if err != nil {
		return err
	}
	if err := st.loadPyroPort(cmd); err != nil {
		return err
	}
	if err := st.loadFile(cmd); err != nil || !connects {
		return err
	}
	return st.loadConnection(cmd, typedContext)
}

func (st settingsLoader) sources() settings.Sources {
	return settings.Sources{Variables: st.env.Machine.Variables, Contexts: contextsOf(st.env)}
}

// loadPyroPort gives a node the port in Pyro's own variable, as pyro5-ns takes it.
func (st settingsLoader) loadPyroPort(cmd *cobra.Command) error {
	port, err := st.sources().PyroPort()
	if err != nil || port == "" || !env.IsServer(cmd) || cmd.Flags().Changed("port") {
		return env.SettingsError(err)
	}
	return set(cmd.Flags(), "port", port, settings.PyroPortVariable, settings.PyroPortVariable)
}

// loadFile reads the --config file of server.  Without --config and --data-dir it reads the file of
// this machine's node.
func (st settingsLoader) loadFile(cmd *cobra.Command) error {
	f := cmd.Flags().Lookup("config")
	if f == nil {
		return nil
	}
	if _, err := os.Stat(st.env.Machine.NodeFile); err == nil && !f.Changed && !cmd.Flags().Changed("data-dir") {
		if err := set(cmd.Flags(), f.Name, st.env.Machine.NodeFile, "--config", "this machine"); err != nil {
			return err
		}
	}
	if f.Value.String() == "" {
		return nil
	}
	path := f.Value.String()
	root, err := yamlfile.Read(path)
	if err != nil {
		return env.UsageError(fmt.Errorf("--config: %w", err), "name a YAML file with the names of flags as keys")
	}
	entries, err := yamlfile.Settings(root)
	if err != nil {
		return env.UsageError(yamlfile.InFile(path, err), "correct it")
	}
	var keys []string
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if f.Name != "config" && env.Settable(cmd, f.Name) {
			keys = append(keys, f.Name)
		}
	})
	for _, e := range entries {
		place := fmt.Sprintf("%s:%d", path, e.Line)
		if !slices.Contains(keys, e.Name()) {
			return env.UsageError(fmt.Errorf("%s: unknown key %q", place, e.Key), spelling.DidYouMean(e.Key, keys, env.SeeHelp(cmd)))
		}
		if err := setFromYAML(cmd.Flags(), e, place); err != nil {
			return err
		}
	}
	return nil
}

// setFromYAML sets a flag, unless the command line or a variable has.  A list is like repeating the
// flag.
func setFromYAML(flags *pflag.FlagSet, e yamlfile.Entry, place string) error {
	f := flags.Lookup(e.Name())
	_, takesList := f.Value.(pflag.SliceValue)
	_, single := e.Text()
	values, ok := e.List()
	if !ok || (!single && !takesList) {
		return env.UsageError(fmt.Errorf("%s: %s has no plain value", place, f.Name), "write KEY: VALUE; only flags that take several values take a list")
	}
	if f.Changed {
		return nil
	}
	for _, value := range values {
		if err := set(flags, f.Name, value, place+": "+f.Name, place); err != nil {
			return err
		}
	}
	return nil
}

// loadConnection sets the connection flags that were not typed, as the Go and Python libraries would.
func (st settingsLoader) loadConnection(cmd *cobra.Command, typedContext bool) error {
	flags := cmd.Flags()
	values, err := st.sources().Resolve(settings.Given{Nodes: flags.Changed("ns"), Context: st.env.ContextName, OnlyContext: typedContext})
	if err != nil {
		return env.SettingsError(err)
	}
	for _, flag := range slices.Sorted(maps.Keys(values.ByKey)) {
		f, v := flags.Lookup(flag), values.ByKey[flag]
		if f.Changed || !env.Settable(cmd, flag) {
			continue
		}
		if v.Variable != "" {
			if err := set(flags, flag, v.Text, v.Variable, v.Variable); err != nil {
				return err
			}
			continue
		}
		// Value.Set does not mark the flag as changed, so other sources, such as a scenario file,
		// still take precedence.
		if err := f.Value.Set(v.Text); err != nil {
			return env.SettingsError(values.Invalid(flag, err))
		}
		env.SetOrigin(f, "context "+values.Context)
	}
	if values.Context != "" {
		st.env.ContextNodes = st.env.Nodes
	}
	return nil
}

// setting is a flag as "config show" prints it.
type setting struct {
	Flag  string `json:"flag"`
	Value string `json:"value"`
	From  string `json:"from,omitempty"` // set only with --origin
}

// printConfig prints the values of all flags of cmd.
func (st settingsLoader) printConfig(cmd *cobra.Command) error {
	var all []setting
	withOrigins := st.env.Mode == env.ModeShowOrigins
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if slices.Contains(env.Unsettable, f.Name) || !env.Applies(cmd, f.Name) {
			return
		}
		s := setting{Flag: f.Name, Value: flagText(f)}
		if withOrigins {
			s.From = env.Origin(f)
		}
		all = append(all, s)
	})
	if err := st.env.Print(cmd.OutOrStdout(), all, func(w io.Writer) {
		if !withOrigins {
			env.Row(w, "FLAG", "VALUE")
			for _, s := range all {
				env.Row(w, s.Flag, s.Value)
			}
			return
		}
		env.Row(w, "FLAG", "VALUE", "FROM")
		for _, s := range all {
			env.Row(w, s.Flag, s.Value, s.From)
		}
	}); err != nil {
		return err
	}
	for _, line := range st.unknownVariables(cmd.Root()) {
		fmt.Fprintln(cmd.ErrOrStderr(), line)
	}
	return nil
}

func flagText(f *pflag.Flag) string {
	if list, ok := f.Value.(pflag.SliceValue); ok {
		return strings.Join(list.GetSlice(), ",")
	}
	return f.Value.String()
}

// unknownVariables returns a line for each variable with our prefix that sets no flag.
func (st settingsLoader) unknownVariables(root *cobra.Command) []string {
	var known []string
	for _, name := range variables(root) {
		known = append(known, strings.TrimPrefix(name, env.VariablePrefix)) // the prefix would make all names look similar
	}
	var lines []string
	for _, name := range slices.Sorted(maps.Keys(st.env.Machine.Variables)) {
		if own, ok := strings.CutPrefix(name, env.VariablePrefix); ok && !slices.Contains(known, own) {
			lines = append(lines, fmt.Sprintf("%s sets nothing: %s", name, spelling.DidYouMean(own, known, "there is no such flag")))
		}
	}
	return lines
}

// variables returns the names of all variables that are read, apart from Pyro's.
func variables(cmd *cobra.Command) []string {
	var names []string
	add := func(f *pflag.Flag) {
		if !slices.Contains(env.Unsettable, f.Name) {
			names = append(names, env.Variable(cmd, f.Name))
		}
	}
	if cmd.HasParent() {
		cmd.LocalNonPersistentFlags().VisitAll(add)
	} else {
		// Programs of users read these.
		names = append(names, env.NewContractVariable, env.VariablePrefix+"PROGRAM", fenceVariable, builds.AcceptLoss, builds.AcceptReplay)
		names = append(names, serveenv.Names()...)
		cmd.PersistentFlags().VisitAll(add)
	}
	for _, c := range cmd.Commands() {
		names = append(names, variables(c)...)
	}
	return names
}
