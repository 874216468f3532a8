package replicate

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// savedState is the answer of the method state.
type savedState struct {
	State   []byte   `pyro:"state"`   // in Python's marshal format
	Cursor  []byte   `pyro:"cursor"`  // in place of State, for one that is read in parts
	Calls   [][]byte `pyro:"calls"`   // Pyro messages that the state lacks
	Trouble string   `pyro:"trouble"` // why the state may not be the latest
}

// write creates a file with two marshal values, the state and the list of calls, and syncs it.
func (p Program) write(cmd *cobra.Command, name string, s *savedState, path string) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	if s.Cursor != nil {
		err = p.writeParts(cmd, name, s, f)
	} else {
		err = s.writeTo(f)
	}
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		os.Remove(path) // it is incomplete, and would block another attempt
	}
	return err
}

func (s *savedState) writeTo(w io.Writer) error {
	calls := make([]any, len(s.Calls))
	for i, c := range s.Calls {
		calls[i] = c
	}
	data, err := python.Marshal{}.AppendValue(s.State, calls)
	if err == nil {
		_, err = w.Write(data)
	}
	return err
}

// state returns the latest state of an object, or nil if it has never had one.
func (p Program) state(cmd *cobra.Command, name string) (s *savedState, err error) {
	if err = p.call(cmd, "state", &s, name); errors.Is(err, python.ValueError) { // earlier nodes refuse the second argument
		err = p.call(cmd, "state", &s, name, true)
	}
	if err != nil {
		return nil, err
	}
	if s != nil && s.Trouble != "" {
		fmt.Fprintf(cmd.ErrOrStderr(), "this is the last saved state, and the log has %d later calls: %s\n", len(s.Calls), s.Trouble)
	}
	return s, nil
}

const fileHelp = `In Python, marshal.load(file) returns the state, and a second marshal.load the calls that it lacks, as a list of Pyro messages.`

func (p Program) newState() *cobra.Command {
	var file string
	cmd := &cobra.Command{
		Use:     "state NAME",
		Short:   "Print the state of a replicated object",
		Long:    "state prints the latest state as JSON.  --file writes it with its exact types.\n" + fileHelp,
		Example: "  pyro-cluster replicate state bank\n  pyro-cluster replicate state bank --file bank.state",
		Args:    p.Exactly("NAME"),
		RunE: func(cmd *cobra.Command, args []string) error {
			s, err := p.state(cmd, args[0])
			switch {
			case err != nil:
				return err
			case s == nil:
				return fmt.Errorf("%s has no state yet", args[0])
			case file != "":
				return p.write(cmd, args[0], s, file)
			case s.Cursor != nil:
				var all []byte
				err := p.copyParts(cmd, args[0], s, func() error { all = nil; return nil }, func(part []byte) error {
					all = append(all, part...)
					return nil
				})
				if err != nil {
					return err
				}
				return p.PrintValue(cmd, all)
			}
			value, err := python.Marshal{}.ParseValue(s.State)
			if err != nil {
				return fmt.Errorf("print the state: %w; --file writes it as it is", err)
			}
			return p.PrintValue(cmd, value)
		},
	}
	cmd.Flags().StringVar(&file, "file", "", "new `file` for the state")
	return cmd
}

func (p Program) newEnd() *cobra.Command {
	var force bool
	var file string
	cmd := &cobra.Command{
		Use:   "end NAME",
		Short: "Make the members of a replicated object separate objects again",
		Long: `end leaves the latest state with the members, and forgets the object.  It refuses if no member keeps the state, as when none runs or the class
has the instance mode "session".  The name then stands for what is registered under it, if anything is.

--force suspends the object, saves its state to a file, and then ends it.  In primary mode the members that answer get that state too.
` + fileHelp,
		Example: "  pyro-cluster replicate end bank\n  pyro-cluster replicate end bank --force --file bank.state",
		Args:    p.Exactly("NAME"),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			name, params := args[0], []any{args[0]}
			if file != "" && !force {
				return p.Usage(errors.New("--file without --force"), `add --force, or use "pyro-cluster replicate state"`)
			}
			result := map[string]string{"ended": name}
			if force {
				if file, err = p.rescue(cmd, name, cmp.Or(file, defaultFile(name))); err != nil {
					return err
				}
				params, result["file"] = append(params, true), file
			}
			var ended bool
			if err := p.call(cmd, "end", &ended, params...); err != nil {
				return err
			}
			if !ended {
				return fmt.Errorf("%s %w", name, ErrUnknownObject)
			}
			return p.Print(cmd.OutOrStdout(), result, func(w io.Writer) {
				fmt.Fprintln(w, "ended", name)
				if file != "" {
					fmt.Fprintln(w, "saved its state to", file)
				}
			})
		},
	}
	cmd.Flags().BoolVar(&force, "force", false, "end it even if no member keeps the state, and save that to a file")
	cmd.Flags().StringVar(&file, "file", "", "new `file` for --force (default NAME-TIME.state)")
	return cmd
}

// defaultFile returns NAME-TIME.state.
func defaultFile(name string) string {
	return strings.NewReplacer("/", "_", `\`, "_", ":", "_").Replace(name) + time.Now().UTC().Format("-20060102T150405Z") + ".state"
}

func (p Program) newLoad() *cobra.Command {
	var discard bool
	var backup string
	cmd := &cobra.Command{
		Use:   "load NAME FILE",
		Short: "Replace the state of a replicated object by that in a file",
		Long: `load reads a file of "replicate state --file" or "replicate end --force".  The object must exist, and have a member in sync that accepts
the state.  load first saves the present state to a file.  Stop the clients before: what they write during the load is in neither state.`,
		Example: "  pyro-cluster replicate load bank bank.state",
		Args:    p.Exactly("NAME", "FILE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			name := args[0]
			f, err := os.Open(args[1])
			if err != nil {
				return err
			}
			defer f.Close()
			var data []byte
			file := bufio.NewReader(f)
			inParts := hasParts(file)
			if !inParts {
				if data, err = io.ReadAll(file); err != nil {
					return err
				}
			}
			present, err := p.state(cmd, name)
			if err != nil {
				return err
			}
			if present != nil {
				backup = cmp.Or(backup, defaultFile(name+"-replaced"))
				if err := p.write(cmd, name, present, backup); err != nil {
					return fmt.Errorf("save the present state: %w", err)
				}
				fmt.Fprintln(cmd.ErrOrStderr(), "saved the present state to", backup)
			}
			if inParts {
				return p.loadParts(cmd, name, file)
			}
			return p.status(cmd, "load", name, data, discard)
		},
	}
	cmd.Flags().StringVar(&backup, "backup", "", "new `file` for the present state (default NAME-replaced-TIME.state)")
	cmd.Flags().BoolVar(&discard, "discard-calls", false, "load the state even if the file also has calls that it lacks")
	return cmd
}

// rescue suspends an object and writes its state.  It returns the path, or "" if there is no state.
func (p Program) rescue(cmd *cobra.Command, name, path string) (string, error) {
	// A file that cannot be written must not cost the object its availability.
	if err := p.write(cmd, name, new(savedState), path); err != nil {
		return "", err
	}
	if err := os.Remove(path); err != nil {
		return "", err
	}
	if err := p.call(cmd, "suspend", nil, name); err != nil {
		return "", err
	}
	s, err := p.state(cmd, name)
	if err == nil && s == nil {
		return "", nil
	}
	if err == nil {
		err = p.write(cmd, name, s, path)
	}
	if err != nil {
		return "", fmt.Errorf(`%s is suspended and not ended; "pyro-cluster replicate resume %[1]s" starts it again: %w`, name, err)
	}
	return path, nil
}

func (p Program) newSave() *cobra.Command {
	return &cobra.Command{
		Use:     "save NAME",
		Short:   "Save the state of a replicated object now",
		Long:    "save writes a checkpoint, so that no earlier call is replayed.  Do that before you deploy a new version of a class in active mode.",
		Example: "  pyro-cluster replicate save bank",
		Args:    p.Exactly("NAME"),
		RunE:    func(cmd *cobra.Command, args []string) error { return p.status(cmd, "save", args[0]) },
	}
}

func (p Program) newSkip() *cobra.Command {
	return &cobra.Command{
		Use:     "skip NAME",
		Short:   "Drop the call that blocks a replicated object",
		Long:    "skip drops the call that keeps the others waiting.  Its client gets an error, and the members are resynced without it.",
		Example: "  pyro-cluster replicate skip bank",
		Args:    p.Exactly("NAME"),
		RunE: func(cmd *cobra.Command, args []string) error {
			var method string
			if err := p.call(cmd, "skip", &method, args[0]); err != nil {
				return err
			}
			return p.Print(cmd.OutOrStdout(), map[string]string{"skipped": method}, func(w io.Writer) { fmt.Fprintln(w, "skipped a call of", method) })
		},
	}
}

func (p Program) newResume() *cobra.Command {
	return &cobra.Command{
		Use:     "resume NAME",
		Short:   "Start a replicated object after a restore",
		Long:    "resume starts a suspended object, and sets its members to the saved state.  Make sure first that no other cluster uses them.",
		Example: "  pyro-cluster replicate resume bank",
		Args:    p.Exactly("NAME"),
		RunE:    func(cmd *cobra.Command, args []string) error { return p.status(cmd, "resume", args[0]) },
	}
}
