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
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/textfile"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/escape"
)

// inParts is the argument of the method state that allows a Cursor in the answer.
const inParts = true

// savedState is the answer of the method state.
type savedState struct {
	State   []byte   `pyro:"state"`   // encoded in Python's marshal format
	Cursor  []byte   `pyro:"cursor"`  // set instead of State if the state is read in parts
	Calls   [][]byte `pyro:"calls"`   // Pyro messages that the state lacks
	Trouble string   `pyro:"trouble"` // why the state may not be the latest
}

// writeState creates a file with two marshal values, the state and the list of calls, and syncs it.
func writeState(e *env.Env, cmd *cobra.Command, name string, s *savedState, path string) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	if s.Cursor != nil {
		err = writeParts(e, cmd, name, s, f)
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

// readState returns the latest state of an object, or nil if it has never had one.
func readState(e *env.Env, cmd *cobra.Command, name string) (s *savedState, err error) {
	if err := call(e, cmd, "state", &s, name, inParts); err != nil {
		return nil, err
	}
	s.warnIfStale(cmd)
	return s, nil
}

// warnIfStale says so if s, which may be nil, is not the latest state.
func (s *savedState) warnIfStale(cmd *cobra.Command) {
	if s != nil && s.Trouble != "" {
		escape.Fprintf(cmd.ErrOrStderr(), "this is the last saved state, and the log has %d later calls: %s\n", len(s.Calls), s.Trouble)
	}
}

const fileHelp = `To read the file in Python, call marshal.load(file) twice.  The first call returns the state.  The second returns a list of Pyro messages: the
calls that have not been applied to that state.`

func newState(e *env.Env) *cobra.Command {
	var file string
	cmd := &cobra.Command{
		Use:   "state NAME",
		Short: "Print the state of a replicated object, or export it to a file",
		Long: "state prints the latest state as JSON.  The state of a pc.serve object appears as a base64-encoded pickle.\n" +
			"--file writes the state to a file instead, and preserves its exact types.\n\n" + fileHelp,
		Example: "  pyro-cluster replicate state bank\n  pyro-cluster replicate state bank --file bank.state",
		Args:    env.Exactly("NAME"),
		RunE: func(cmd *cobra.Command, args []string) error {
			s, err := readState(e, cmd, args[0])
			switch {
			case err != nil:
				return err
			case s == nil:
				return fmt.Errorf("%s has no state yet", args[0])
			case file != "":
				return writeState(e, cmd, args[0], s, file)
			case s.Cursor != nil:
				var all []byte
				err := copyParts(e, cmd, args[0], s, func() error { all = nil; return nil }, func(part []byte) error {
					all = append(all, part...)
					return nil
				})
				if err != nil {
					return err
				}
				return e.PrintResult(cmd.Context(), cmd.OutOrStdout(), all)
			}
			value, err := python.Marshal{}.ParseValue(s.State)
			if err != nil {
				return fmt.Errorf("print the state: %w; --file writes it as it is", err)
			}
			return e.PrintResult(cmd.Context(), cmd.OutOrStdout(), value)
		},
	}
	cmd.Flags().StringVar(&file, "file", "", "write the state to this `file`, which must not exist")
	return cmd
}

// maxWholeBytes bounds a state file that is not in parts.  It travels in one request, and no node takes a larger one.
const maxWholeBytes = 64 << 20

func readWhole(file io.Reader, path string) ([]byte, error) {
	data, err := textfile.ReadAtMost(file, maxWholeBytes)
	if errors.Is(err, textfile.ErrTooLarge) {
		err = fmt.Errorf("%s has more than %d MiB, the limit for a state without tables", path, maxWholeBytes>>20)
		return nil, env.Fail(env.ExitFailed, err, "if it is the right file, restore a backup of the cluster instead")
	}
	return data, err
}

func newLoad(e *env.Env) *cobra.Command {
	var discard bool
	var backup string
	cmd := &cobra.Command{
		Use:   "load NAME FILE",
		Short: "Replace the state of a replicated object with the state in a file",
		Long: `load reads a file written by "replicate state --file" or "replicate end".  The object must exist, and it must have a member that is in
sync and accepts the new state.

The command first saves the current state to a backup file.  Stop the clients before you run it: anything that they write during the load ends
up neither in the backup file nor in the new state.`,
		Example: "  pyro-cluster replicate load bank bank.state",
		Args:    env.Exactly("NAME", "FILE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			name := args[0]
			f, err := os.Open(args[1])
			if err != nil {
				return err
			}
			defer f.Close()
			var data []byte
			file := bufio.NewReader(f)
			isInParts := hasParts(file)
			if !isInParts {
				if data, err = readWhole(file, args[1]); err != nil {
					return err
				}
			}
			present, err := readState(e, cmd, name)
			if err != nil {
				return err
			}
			if present != nil {
				backup = cmp.Or(backup, defaultFile(name+"-replaced"))
				if err := writeState(e, cmd, name, present, backup); err != nil {
					return fmt.Errorf("save the present state: %w", err)
				}
				escape.Fprintln(cmd.ErrOrStderr(), "saved the present state to", backup)
			}
			if isInParts {
				return loadParts(e, cmd, name, file)
			}
			return printStatus(e, cmd, "load", name, data, discard)
		},
	}
	cmd.Flags().StringVar(&backup, "backup", "", "save the current state to this `file`, which must not exist (default NAME-replaced-TIME.state)")
	cmd.Flags().BoolVar(&discard, "discard-calls", false, "load the state even if the file contains calls that have not been applied to it")
	return cmd
}

func newSave(e *env.Env) *cobra.Command {
	return &cobra.Command{
		Use:   "save NAME",
		Short: "Write a checkpoint of a replicated object to its log now",
		Long: "save writes a checkpoint, so that earlier calls are not replayed.  In active mode, run it before you deploy a new version of the class.\n" +
			"To export the state to a file, use \"replicate state --file\".",
		Example: "  pyro-cluster replicate save bank",
		Args:    env.Exactly("NAME"),
		RunE:    func(cmd *cobra.Command, args []string) error { return printStatus(e, cmd, "save", args[0]) },
	}
}

func newSkip(e *env.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "skip NAME",
		Short:   "Drop the call that blocks a replicated object",
		Long:    "skip drops the call that is blocking all other calls.  Its caller gets an error, and the members are resynced without that call.",
		Example: "  pyro-cluster replicate skip bank",
		Args:    env.Exactly("NAME"),
		RunE: func(cmd *cobra.Command, args []string) error {
			var method string
			if err := call(e, cmd, "skip", &method, args[0]); err != nil {
				return err
			}
			return e.Print(cmd.OutOrStdout(), map[string]string{"skipped": method}, func(w io.Writer) { escape.Fprintln(w, "skipped a call of", method) })
		},
	}
}

func newResume(e *env.Env) *cobra.Command {
	var allowEmpty bool
	cmd := &cobra.Command{
		Use:   "resume NAME",
		Short: "Start a replicated object after a restore",
		Long: `resume starts a suspended object, and resets its members to the saved state.  First make sure that no other cluster is using those members.

After you restore or recover a cluster, its replicated Python objects are suspended, and do not run calls.  An interrupted
"replicate end" can also leave an object suspended.

The command returns when a member is in sync, or after --timeout if the members are still loading the state.  If no server runs, the
command may fail, but the object stays resumed, and uses the first server that starts.

If the backup does not contain the state, the object takes the state from a server that has kept running.  If all its pc.serve servers are newly
started, you need --allow-empty.`,
		Example: "  pyro-cluster replicate resume bank",
		Args:    env.Exactly("NAME"),
		RunE: func(cmd *cobra.Command, args []string) error {
			// A Go object is never suspended, so a script can resume all that "replicate list" names.
			return orGoStatus(e, cmd, printStatus(e, cmd, "resume", args[0], allowEmpty))
		},
	}
	cmd.Flags().BoolVar(&allowEmpty, "allow-empty", false, "start from the object that was passed to pc.serve, if neither the backup nor a server has the state")
	return cmd
}

// defaultFile returns NAME-TIME.state, with a number before the extension if that file exists.
func defaultFile(name string) string {
	stem := strings.NewReplacer("/", "_", `\`, "_", ":", "_").Replace(name) + time.Now().UTC().Format("-20060102T150405Z")
	path := stem + ".state"
	for number := 2; ; number++ {
		if _, err := os.Lstat(path); err != nil {
			return path
		}
		path = fmt.Sprintf("%s-%d.state", stem, number)
	}
}
