package replicate

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/display"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/escape"
	"github.com/pyro-cluster/pyro-cluster/internal/node/conductor"
)

func newEnd(e *env.Env) *cobra.Command {
	var force bool
	var file string
	cmd := &cobra.Command{
		Use:   "end NAME",
		Short: "Remove a replicated object; stock servers become separate objects again",
		Long: `end removes a replicated object.

If pc.serve serves the object, end saves the state to a new file and then removes the object.  Servers that are still running become unready.
A newly started server creates the object again, and you can then restore the saved state with "replicate load".

If stock servers serve the object, end stops replicating it and leaves the latest state on the members.  From then on, NAME resolves to
whatever is registered under that name, if anything.  The command refuses if no member would keep the state, for example because none is running
or the class has the instance mode "session".

To end an object of stock servers even if no member would keep its state, pass --force.  The command then stops the object from taking calls, saves its state to a file, and
ends it.  In primary mode, the members that still respond get the saved state too.

` + fileHelp,
		Example: "  pyro-cluster replicate end bank\n  pyro-cluster replicate end bank --force --file bank.state",
		Args:    env.Exactly("NAME"),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			name, params := args[0], []any{args[0]}
			savesState := force
			if !force {
				if savesState, err = isOfPackage(e, cmd, name); err != nil {
					return err
				}
			}
			if file != "" && !savesState {
				return env.UsageError(errors.New("--file without --force, for stock servers"), `add --force, or use "pyro-cluster replicate state"`)
			}
			result := map[string]string{"ended": name}
			if savesState {
				if file, err = rescue(e, cmd, name, cmp.Or(file, defaultFile(name))); err != nil {
					return err
				}
				params = append(params, true)
				result["file"] = file
			}
			var ended bool
			err = call(e, cmd, "end", &ended, params...)
			if err == nil && !ended {
				err = cmp.Or(refuseGoObject(e, cmd, name), unknownObject(name))
			}
			if err != nil {
				if file != "" { // the object may have ended all the same
					escape.Fprintln(cmd.ErrOrStderr(), "saved its state to", file)
					warnOfSuspension(cmd, name)
				}
				return err
			}
			return e.Print(cmd.OutOrStdout(), result, func(w io.Writer) {
				escape.Fprintln(w, "ended", name)
				if file != "" {
					escape.Fprintln(w, "saved its state to", file)
				}
			})
		},
	}
	cmd.Flags().BoolVar(&force, "force", false, "for stock servers: save the state to a file, and end the object even if no member would keep the state")
	cmd.Flags().StringVar(&file, "file", "", "save the state to this `file`, which must not exist (default NAME-TIME.state)")
	return cmd
}

// isOfPackage reports whether servers of pc.serve have created an object.  It fails if the caller
// may not read such an object's state.  Otherwise rescue would notice that only after suspending the
// object.
func isOfPackage(e *env.Env, cmd *cobra.Command, name string) (bool, error) {
	var text string
	err := call(e, cmd, "status", &text, name)
	if errors.Is(err, python.PermissionError) {
		// Fall back to a plain end.  That works for stock servers, and the nodes refuse it for other
		// objects.
		return false, nil
	}
	if err != nil {
		return false, err
	}
	var status conductor.Status
	if err := json.Unmarshal([]byte(text), &status); err != nil {
		return false, fmt.Errorf("status: %w", err)
	}
	if !status.OfPackage {
		return false, nil
	}
	if _, err := readState(e, cmd, name); errors.Is(err, python.PermissionError) {
		return false, fmt.Errorf("%s was not ended, since its state cannot be saved first: %w", name, err)
	}
	return true, nil
}

// warnOfSuspension warns that the object may be left suspended.  An interrupted "replicate end", as
// by Ctrl-C, cannot know how far it got.
func warnOfSuspension(cmd *cobra.Command, name string) {
	escape.Fprintf(cmd.ErrOrStderr(), "%s may be suspended: repeat this command, or start it again with \"pyro-cluster replicate resume %s\"\n", name, display.ShellWord(name))
}

// rescue suspends an object and writes its state.  It returns the path, or "" if there is no state.
func rescue(e *env.Env, cmd *cobra.Command, name, path string) (string, error) {
	// Test the file first, so that an unwritable path does not leave the object suspended.
	if err := writeState(e, cmd, name, new(savedState), path); err != nil {
		return "", fmt.Errorf("%s was not ended, since its state cannot be saved first (--file names another file): %w", name, err)
	}
	if err := os.Remove(path); err != nil {
		return "", err
	}
	if err := call(e, cmd, "suspend", nil, name); err != nil {
		if isInterrupted := cmd.Context().Err() != nil; isInterrupted {
			warnOfSuspension(cmd, name)
		}
		return "", err
	}
	s, err := readState(e, cmd, name)
	if err == nil && s == nil {
		return "", nil
	}
	if err == nil {
		err = writeState(e, cmd, name, s, path)
	}
	if err != nil {
		return "", fmt.Errorf(`%s is suspended and not ended; "pyro-cluster replicate resume %[1]s" starts it again: %w`, name, err)
	}
	return path, nil
}
