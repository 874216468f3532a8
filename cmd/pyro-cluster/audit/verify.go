package audit

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"github.com/spf13/cobra"

	"github.com/pyro-cluster/pyro-cluster/internal/versions"
)

// Summary is what [Verify] found.
type Summary struct {
	Lines int    `json:"lines"`
	First uint64 `json:"first"` // number of the first line
	Last  uint64 `json:"last"`
	Chain string `json:"chain"` // of the last line
}

// Verify reads the files of a log, the oldest first.  Its error names the first line that does not
// follow the one before: a line is missing there, or was changed.  Lines that are missing at the
// end do not show: compare [Summary].Last and Chain with what an earlier Verify has told.
func Verify(files ...string) (Summary, error) {
	var s Summary
	chain := ""
	for _, name := range files {
		if err := s.add(name, &chain); err != nil {
			return s, err
		}
	}
	s.Chain = chain
	return s, nil
}

func (s *Summary) add(name string, chain *string) error {
	f, err := os.Open(name)
	if err != nil {
		return err
	}
	defer f.Close()
	lines := bufio.NewScanner(f)
	lines.Buffer(nil, maxLineBytes)
	for i := 1; lines.Scan(); i++ {
		var r Record
		body, told, err := parseLine(lines.Bytes(), &r)
		if err != nil {
			return fmt.Errorf("%s:%d: %w", name, i, err)
		}
		if s.Lines == 0 && r.Number > 1 { // older files are not here, so the first line has to be believed
			*chain = told
		} else if *chain = next(*chain, body[:len(body)-1]); *chain != told {
			return fmt.Errorf("%s:%d: the line does not follow the one before: lines are missing here, or were changed", name, i)
		}
		if s.Lines == 0 {
			s.First = r.Number
		}
		s.Lines++
		s.Last = r.Number
	}
	return lines.Err()
}

// Program is what the command needs of the program that it is part of.
type Program struct {
	Print   func(w io.Writer, value any, table func(w io.Writer)) error
	Usage   func(err error, hint string) error
	Damaged func(err error) error // makes the program exit with the code for damaged data
	Offline func(cmd *cobra.Command) *cobra.Command
}

// Command returns "audit".
func Command(p Program) *cobra.Command {
	return p.Offline(&cobra.Command{
		Use:   "audit FILE...",
		Short: "Check that no line of an audit log is missing or was changed",
		Long: `audit reads the files that a node has written with --audit-log, the oldest first, and checks that each line follows the one before.

Lines that are missing at the very end do not show.  Keep what audit prints, and compare it with what it prints later.`,
		Example: "  pyro-cluster audit /var/lib/pyro-cluster/audit.jsonl.1 /var/lib/pyro-cluster/audit.jsonl",
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) == 0 {
				return p.Usage(errors.New("got 0 arguments, want at least one FILE"), "name the files that a node wrote with --audit-log")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			s, err := Verify(args...)
			if _, ok := errors.AsType[*fs.PathError](err); ok {
				return p.Usage(err, "name the files that a node wrote with --audit-log")
			}
			if errors.Is(err, versions.ErrNewer) {
				return err
			}
			if err != nil {
				return p.Damaged(err)
			}
			return p.Print(cmd.OutOrStdout(), s, func(w io.Writer) {
				if s.Lines == 0 {
					fmt.Fprintln(w, "no lines")
					return
				}
				fmt.Fprintf(w, "%d lines, numbers %d to %d, none missing in between\nchain %s\n", s.Lines, s.First, s.Last, s.Chain)
			})
		},
	})
}
