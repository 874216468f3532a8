package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"golang.org/x/term"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/serveenv"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/textfile"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/yamlfile"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/settings"
)

// environment is the program's view of its process and machine.  Tests pass their own.
type environment struct {
	variables       map[string]string
	configDir       string // the user's directory for this program; empty if there is none
	nodeFile        string // settings of this machine's node; need not exist
	terminalColumns int    // width of standard output; 0 if that is no terminal
}

// helpColumns returns the width of help texts.  As in other programs, COLUMNS overrides the terminal.
func (e environment) helpColumns() int {
	n, _ := strconv.Atoi(e.variables["COLUMNS"]) // 0 if it is no number
	return min(max(cmp.Or(max(n, 0), e.terminalColumns, defaultColumns), minColumns), maxColumns)
}

// nodeFile is the configuration file that the Linux packages install.
const nodeFile = "/etc/pyro-cluster/config.yaml"

func systemEnvironment() environment {
	env := environment{variables: map[string]string{}, nodeFile: nodeFile}
	for _, v := range os.Environ() {
		name, value, _ := strings.Cut(v, "=")
		env.variables[name] = value
	}
	if width, _, err := term.GetSize(int(os.Stdout.Fd())); err == nil {
		env.terminalColumns = width
	}
	if dir, err := os.UserConfigDir(); err == nil {
		env.configDir = filepath.Join(dir, "pyro-cluster")
	}
	return env
}

const variablePrefix = "PCLUSTER_" // stock Pyro5 refuses to start when it sees an unknown PYRO_ variable

// newContractVariable sets --new-contract of every command that has it, as it does for pc.serve and
// naming.Serve.  A command's own variable comes first.
const newContractVariable = variablePrefix + "NEW_CONTRACT"

// variable returns the environment variable for a flag of cmd.  Global flags and those of server use
// their own name.  The others are prefixed with their command, so that no variable has two meanings.
func variable(cmd *cobra.Command, flag string) string {
	words := []string{flag}
	if path := strings.Fields(cmd.CommandPath())[1:]; cmd.Root().PersistentFlags().Lookup(flag) == nil && !isServer(cmd) {
		words = append(path, flag)
	}
	return variablePrefix + strings.ToUpper(strings.NewReplacer("-", "_").Replace(strings.Join(words, "_")))
}

func isServer(cmd *cobra.Command) bool { return cmd.CommandPath() == cmd.Root().Name()+" server" }

// Keys of the annotations on commands and flags.
const (
	foreignNote = "foreign" // lists the global flags that do not apply to a command
	typedNote   = "typed"   // lists the global flags that a command takes only from the command line
	originNote  = "origin"  // the source of a flag's value, unless it was typed or is the default
)

// connectionFlags say which cluster a command talks to, and how.  A context holds values for them.
var connectionFlags = append([]string{"ns", "timeout"}, securityFlags...)

// unsettable flags are for the command line alone.
var unsettable = []string{"help", "version"}

// settable reports whether variables and files may set a flag of cmd.
func settable(cmd *cobra.Command, flag string) bool {
	return !slices.Contains(unsettable, flag) && !noted(cmd, foreignNote, flag) && !noted(cmd, typedNote, flag)
}

func noted(cmd *cobra.Command, note, flag string) bool {
	return slices.Contains(strings.Split(cmd.Annotations[note], ","), flag)
}

func addNote(cmd *cobra.Command, note string, flags []string) {
	if cmd.Annotations == nil {
		cmd.Annotations = map[string]string{}
	}
	cmd.Annotations[note] = strings.Join(flags, ",")
}

// origin returns the source of a flag's value.
func origin(f *pflag.Flag) string {
	switch note := f.Annotations[originNote]; {
	case len(note) > 0:
		return note[0]
	case f.Changed:
		return "command line"
	}
	return "default"
}

func setOrigin(f *pflag.Flag, from string) {
	if f.Annotations == nil {
		f.Annotations = map[string][]string{}
	}
	f.Annotations[originNote] = []string{from}
}

// set assigns a value from a variable or a file, as if it had been typed.  An error begins with what,
// which names the setting as the user wrote it.
func set(flags *pflag.FlagSet, name, value, what, from string) error {
	if err := flags.Set(name, value); err != nil {
		if invalid, ok := errors.AsType[*pflag.InvalidValueError](err); ok {
			err = invalid.Unwrap()
		}
		return usageError(fmt.Errorf("%s is %q: %w", what, value, err), "correct it")
	}
	setOrigin(flags.Lookup(name), from)
	return nil
}

// settingsLoader fills in the flags that were not typed, and shows where each value came from.
type settingsLoader struct{ g *globals }

// install gives all flags the common parsers, and makes each command load its settings before it checks
// its arguments.  Under "config show" the command only prints them.
func (st settingsLoader) install(cmd *cobra.Command) {
	cmd.Flags().VisitAll(settings.UseParsers)
	cmd.PersistentFlags().VisitAll(settings.UseParsers)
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
			st.g.secure.log = warnings(cmd)
			if !isServer(cmd) { // a node warns in its own log, which may be JSON
				st.g.env.warnOfDisabledGuards(cmd, warnings(cmd))
			}
			if isAdminCommand(cmd) {
				st.g.preferLocalNodes(cmd.Context())
			}
			return st.g.traced(cmd, func() error { return run(cmd, args) })
		}
	}
	for _, c := range cmd.Commands() {
		st.install(c)
	}
}

func (st settingsLoader) shows() bool {
	return st.g.mode == settings.Show || st.g.mode == settings.ShowOrigins
}

// load fills in the flags that were not typed: from variables, then from a server's configuration file,
// then from a context.
func (st settingsLoader) load(cmd *cobra.Command) error {
	flags := cmd.Flags()
	typedContext := flags.Changed("context")
	if typedContext && flags.Changed("ns") {
		return usageError(errors.New("--context and --ns exclude each other"), "give one of them")
	}
	var err error
	flags.VisitAll(func(f *pflag.Flag) {
		name := variable(cmd, f.Name)
		if f.Name == "new-contract" && st.g.env.variables[name] == "" {
			name = newContractVariable
		}
		value := strings.TrimRight(st.g.env.variables[name], "\r\n") // the value may come from a file with CRLF
		// An explicit --context defines the whole connection.  Variables that are meant for another
		// cluster must not leak into it.
		if err != nil || f.Changed || value == "" || !settable(cmd, f.Name) || (typedContext && slices.Contains(connectionFlags, f.Name)) {
			return
		}
		err = set(flags, f.Name, value, name, name)
	})
	if err != nil {
		return err
	}
	if err := st.loadPyroVariables(cmd); err != nil {
		return err
	}
	if err := st.loadFile(cmd); err != nil {
		return err
	}
	return st.loadContext(cmd)
}

// loadPyroVariables reads Pyro's own variables.  They give a client the name server's address, and a
// node its port, as for pyro5-ns.
func (st settingsLoader) loadPyroVariables(cmd *cobra.Command) error {
	const hostVariable, portVariable = "PYRO_NS_HOST", "PYRO_NS_PORT"
	host, port := textfile.Trim(st.g.env.variables[hostVariable]), textfile.Trim(st.g.env.variables[portVariable])
	if n, err := strconv.Atoi(port); port != "" && (err != nil || n < 1 || n > 65535) {
		return usageError(fmt.Errorf("%s is %q", portVariable, port), "give a port from 1 to 65535, or unset it")
	}
	flags := cmd.Flags()
	switch {
	case isServer(cmd) && port != "" && !flags.Changed("port"):
		return set(flags, "port", port, portVariable, portVariable)
	case !settable(cmd, "ns") || flags.Changed("ns") || flags.Changed("context"):
		return nil
	case host != "":
		return set(flags, "ns", net.JoinHostPort(strings.Trim(host, "[]"), cmp.Or(port, "9090")), hostVariable, hostVariable)
	case port != "":
		return set(flags, "ns", net.JoinHostPort("localhost", port), portVariable, portVariable)
	}
	return nil
}

// loadFile reads the --config file of server.  Without --config and --data-dir it reads the file of
// this machine's node.
func (st settingsLoader) loadFile(cmd *cobra.Command) error {
	f := cmd.Flags().Lookup("config")
	if f == nil {
		return nil
	}
	if _, err := os.Stat(st.g.env.nodeFile); err == nil && !f.Changed && !cmd.Flags().Changed("data-dir") {
		if err := set(cmd.Flags(), f.Name, st.g.env.nodeFile, "--config", "this machine"); err != nil {
			return err
		}
	}
	if f.Value.String() == "" {
		return nil
	}
	path := f.Value.String()
	root, err := yamlfile.Read(path)
	if err != nil {
		return usageError(fmt.Errorf("--config: %w", err), "name a YAML file with the names of flags as keys")
	}
	entries, err := yamlfile.Settings(root)
	if err != nil {
		return usageError(inFile(path, err), "correct it")
	}
	var keys []string
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if f.Name != "config" && settable(cmd, f.Name) {
			keys = append(keys, f.Name)
		}
	})
	for _, e := range entries {
		place := fmt.Sprintf("%s:%d", path, e.Line)
		if !slices.Contains(keys, e.Name()) {
			return usageError(fmt.Errorf("%s: unknown key %q", place, e.Key), didYouMean(e.Key, keys, seeHelp(cmd)))
		}
		if err := setFromYAML(cmd.Flags(), e, place); err != nil {
			return err
		}
	}
	return nil
}

// inFile puts the file in front of an error, as FILE:LINE if the error has a line.
func inFile(path string, err error) error {
	if e, ok := errors.AsType[*yamlfile.Error](err); ok {
		return fmt.Errorf("%s:%d: %s", path, e.Line, e.Text)
	}
	return fmt.Errorf("%s: %w", path, err)
}

// setFromYAML sets a flag, unless the command line or a variable has.  A list is like repeating the
// flag.
func setFromYAML(flags *pflag.FlagSet, e yamlfile.Entry, place string) error {
	f := flags.Lookup(e.Name())
	_, takesList := f.Value.(pflag.SliceValue)
	_, single := e.Text()
	values, ok := e.List()
	if !ok || (!single && !takesList) {
		return usageError(fmt.Errorf("%s: %s has no plain value", place, f.Name), "write KEY: VALUE; only flags that take several values take a list")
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

// loadContext takes the connection flags from a context, unless the nodes were named otherwise.
func (st settingsLoader) loadContext(cmd *cobra.Command) error {
	flags := cmd.Flags()
	if !settable(cmd, "ns") || flags.Changed("ns") {
		return nil
	}
	all, err := st.g.contexts().read()
	if err != nil {
		return err
	}
	name := cmp.Or(st.g.contextName, all.Current)
	if name == "" {
		return nil
	}
	saved, ok := all.Contexts[name]
	if !ok {
		return all.unknown(name)
	}
	for _, flag := range slices.Sorted(maps.Keys(saved)) {
		f := flags.Lookup(flag)
		if f.Changed || !settable(cmd, flag) {
			continue
		}
		// Value.Set does not mark the flag as changed, so other sources, such as a scenario file,
		// still take precedence.
		if err := f.Value.Set(saved[flag]); err != nil {
			return usageError(fmt.Errorf("context %s: %s is %q: %w", name, flag, saved[flag], err), "correct it in "+st.g.contexts().path())
		}
		setOrigin(f, "context "+name)
	}
	st.g.contextNodes = st.g.nodes
	return nil
}

// newConfig returns the commands that inspect the settings of other commands.  They build a second
// command tree, so that their own flags do not leak into it.
func newConfig(g *globals) *cobra.Command {
	cmd := settings.New(settings.Program{
		Do: func(cmd *cobra.Command, mode settings.Mode, line []string) error {
			if _, err := os.Stat(g.env.nodeFile); err != nil && mode == settings.Check && len(line) == 1 && g.env.variables["PCLUSTER_CONFIG"]+g.env.variables["PCLUSTER_DATA_DIR"] == "" {
				return usageError(err, "name the file to check")
			}
			root := (&globals{env: g.env, output: g.output, mode: mode}).newRoot()
			root.SetArgs(line)
			root.SetOut(cmd.OutOrStdout())
			root.SetErr(cmd.ErrOrStderr())
			return root.ExecuteContext(cmd.Context())
		},
		HasCommand: func(line []string) (bool, error) {
			root := newRoot(g.env)
			found, rest, err := root.Find(line)
			if err != nil || found != root {
				return found != root, err
			}
			root.FParseErrWhitelist.UnknownFlags = true // the flags belong to "server"
			if err := root.ParseFlags(rest); err != nil {
				return false, usageError(err, `see "pyro-cluster config show --help"`)
			}
			names := root.Flags().Args()
			if len(names) > 0 && slices.Contains([]string{".yaml", ".yml"}, filepath.Ext(names[0])) {
				return false, usageError(fmt.Errorf("unknown command %q", names[0]), `for the settings in a file, give "server --config FILE"`)
			}
			return false, subcommandArgs(root, names)
		},
		Usage: usageError,
	})
	cmd.Args, cmd.RunE = subcommandArgs, showHelp
	for _, c := range cmd.Commands() {
		offline(c)
	}
	return offline(cmd)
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
	withOrigins := st.g.mode == settings.ShowOrigins
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if slices.Contains(unsettable, f.Name) || noted(cmd, foreignNote, f.Name) {
			return
		}
		s := setting{Flag: f.Name, Value: flagText(f)}
		if withOrigins {
			s.From = origin(f)
		}
		all = append(all, s)
	})
	if err := st.g.print(cmd.OutOrStdout(), all, func(w io.Writer) {
		if !withOrigins {
			row(w, "FLAG", "VALUE")
			for _, s := range all {
				row(w, s.Flag, s.Value)
			}
			return
		}
		row(w, "FLAG", "VALUE", "FROM")
		for _, s := range all {
			row(w, s.Flag, s.Value, s.From)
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
		known = append(known, strings.TrimPrefix(name, variablePrefix)) // the prefix would make all names look similar
	}
	var lines []string
	for _, name := range slices.Sorted(maps.Keys(st.g.env.variables)) {
		if own, ok := strings.CutPrefix(name, variablePrefix); ok && !slices.Contains(known, own) {
			lines = append(lines, fmt.Sprintf("%s sets nothing: %s", name, didYouMean(own, known, "there is no such flag")))
		}
	}
	return lines
}

// variables returns the names of all variables that are read, apart from Pyro's.
func variables(cmd *cobra.Command) []string {
	var names []string
	add := func(f *pflag.Flag) {
		if !slices.Contains(unsettable, f.Name) {
			names = append(names, variable(cmd, f.Name))
		}
	}
	if cmd.HasParent() {
		cmd.LocalNonPersistentFlags().VisitAll(add)
	} else {
		names = append(names, newContractVariable)
		names = append(names, serveenv.Names()...)
		cmd.PersistentFlags().VisitAll(add)
	}
	for _, c := range cmd.Commands() {
		names = append(names, variables(c)...)
	}
	return names
}
