package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pyro-cluster/pyro-cluster/cluster"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/display"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/backup"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/escape"
)

// stoppedRow is the data directory of a stopped node as it is printed.
type stoppedRow struct {
	Dir      string           `json:"dir"`
	Node     string           `json:"node"`
	Cluster  string           `json:"cluster"`
	Last     uint64           `json:"last_entry"`
	Term     uint64           `json:"term"`
	Written  *time.Time       `json:"written"` // null if it is not known
	Names    int              `json:"names"`
	Revision uint64           `json:"revision"`
	LogStore cluster.LogStore `json:"log_store"`
}

func stoppedRowOf(s *cluster.Stopped) stoppedRow {
	r := stoppedRow{
		Dir: s.Dir, Node: s.Node, Cluster: s.Cluster, Last: s.Last, Term: s.Term, Names: s.View.Count(), Revision: s.View.Revision(), LogStore: s.LogStore,
	}
	if !s.Written.IsZero() {
		r.Written = new(s.Written.UTC())
	}
	return r
}

func writeStopped(w io.Writer, rows ...stoppedRow) {
	env.Row(w, "DIR", "NODE", "CLUSTER", "LAST ENTRY", "TERM", "WRITTEN", "NAMES", "REVISION")
	for _, r := range rows {
		env.Row(w, r.Dir, r.Node, r.Cluster, r.Last, r.Term, r.written(), r.Names, r.Revision)
	}
}

func (r *stoppedRow) written() string {
	if r.Written == nil {
		return ""
	}
	return r.Written.Format(time.RFC3339)
}

func newFsck(e *env.Env) *cobra.Command {
	return env.Without(&cobra.Command{
		Use:   "fsck DIR",
		Short: "Check the data directory of a stopped node",
		Long: `fsck reads a node's entire data directory, and runs the same checks as the node does at startup.  It never changes anything.

Exit codes:

  0  the data is intact
  1  the data could not be checked, for example because the node is running
  4  the directory does not contain a node's data
  5  the data was written by a newer version
  6  the data is damaged; the error message says what to do`,
		Example: "  pyro-cluster fsck /var/lib/pyro-cluster",
		Args:    env.Exactly("DIR"),
		RunE: func(cmd *cobra.Command, args []string) error {
			s, err := cluster.ReadStopped(args[0])
			if err != nil {
				return env.FileError(err)
			}
			r := stoppedRowOf(s)
			if err := e.Print(cmd.OutOrStdout(), r, func(w io.Writer) { writeStopped(w, r) }); err != nil {
				return err
			}
			for _, note := range s.Notes() {
				escape.Fprintln(cmd.ErrOrStderr(), note)
			}
			return nil
		},
	}, "ns", "timeout")
}

// recovery is what "recover" does, or would do.
type recovery struct {
	Directories []stoppedRow `json:"directories"`
	Chosen      string       `json:"chosen"` // the directory with the latest entry
	// Missing are the voters whose directories were not given.  Their machines may have changes
	// that the chosen one lacks, unless Complete is set.
	Missing  []string `json:"missing"`
	Complete bool     `json:"complete"`
	// BadSegments counts the files of events that are missing or incomplete in the chosen directory.
	BadSegments int    `json:"bad_segments,omitempty"`
	DryRun      bool   `json:"dry_run"`
	Node        string `json:"node,omitempty"` // Node and Cluster are the new ids
	Cluster     string `json:"cluster,omitempty"`
	OldData     string `json:"old_data,omitempty"`
	// Suspended names the replicated Python objects, which the recovery suspends.
	Suspended []string `json:"suspended,omitempty"`
}

func newRecover(e *env.Env) *cobra.Command {
	var dryRun bool
	cmd := &cobra.Command{
		Use:   "recover DIR [DIR...]",
		Short: "Start a new cluster from a stopped node's data, after quorum loss",
		Long: `recover is for a cluster that has permanently lost its quorum, disks included. It converts the data directory of a
stopped node, so that this node becomes the first node of a new cluster. The old data is kept in a subdirectory.

Stop the other nodes of the old cluster first. As after a restore, replicated Python objects are suspended until
"pyro-cluster replicate resume", and the old cluster's scheduled backups stay until "pyro-cluster backup remove" deletes them.

If you give the directories of several nodes, recover uses the one with the latest log entry, and leaves the others unchanged.
--dry-run shows which directory it would use, and what would be lost.`,
		Example: `  pyro-cluster recover /var/lib/pyro-cluster --dry-run
  pyro-cluster recover /var/lib/pyro-cluster`,
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return env.UsageError(errors.New("got 0 arguments, want DIR [DIR...]"), env.SeeHelp(cmd))
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			r, err := planRecovery(args)
			if err != nil {
				return env.FileError(err)
			}
			r.DryRun = dryRun
			if !dryRun {
				id, old, err := cluster.Recover(r.Chosen)
				if err != nil {
					return env.FileError(err)
				}
				r.Node, r.Cluster, r.OldData = id.Node, id.Cluster, old
			}
			if err := e.Print(cmd.OutOrStdout(), r, func(w io.Writer) { writeStopped(w, r.Directories...) }); err != nil || e.IsJSON() {
				return err
			}
			_, err = fmt.Fprint(cmd.OutOrStdout(), "\n", r.explain())
			return err
		},
	}
	cmd.Flags().BoolVar(&dryRun, "dry-run", false, "show what would be lost, without changing anything")
	return env.Without(cmd, "ns", "timeout")
}

// planRecovery compares the directories.
func planRecovery(dirs []string) (*recovery, error) {
	var all []*cluster.Stopped
	r := &recovery{Missing: []string{}}
	for _, dir := range dirs {
		s, err := cluster.ReadStopped(dir)
		if err != nil {
			return nil, err
		}
		if s.Cluster != "" && len(all) > 0 && s.Cluster != all[0].Cluster {
			return nil, env.UsageError(fmt.Errorf("%s is of cluster %s, and %s of %s", s.Dir, s.Cluster, all[0].Dir, all[0].Cluster), "give directories of one cluster")
		}
		all, r.Directories = append(all, s), append(r.Directories, stoppedRowOf(s))
	}
	best, err := chooseDirectory(all)
	if err != nil {
		return nil, err
	}
	r.Chosen, r.BadSegments = best.Dir, best.BadSegments
	r.Suspended = backup.SuspendedObjects(best.View)
	for _, id := range best.Voters {
		if !slices.ContainsFunc(all, func(s *cluster.Stopped) bool { return s.Node == id }) {
			r.Missing = append(r.Missing, id)
		}
	}
	r.Complete = len(r.Missing) < len(best.Voters)-len(best.Voters)/2
	return r, nil
}

// chooseDirectory returns the directory with the latest entry, comparing logs as a Raft election
// does.  It fails if that node's disk was full and another directory has more of the events, since
// either choice could lose data.
func chooseDirectory(all []*cluster.Stopped) (*cluster.Stopped, error) {
	best := slices.MaxFunc(all, func(a, b *cluster.Stopped) int {
		return cmp.Or(cmp.Compare(a.Term, b.Term), cmp.Compare(a.Last, b.Last), cmp.Compare(b.BadSegments, a.BadSegments))
	})
	fuller := slices.IndexFunc(all, func(s *cluster.Stopped) bool { return s.BadSegments < best.BadSegments })
	if fuller >= 0 && best.View.IsFull(best.Node) {
		err := fmt.Errorf("%s has the latest entry, but its disk was full, and it lacks events that %s may have", best.Dir, all[fuller].Dir)
		return nil, env.UsageError(err, "give only the directory to recover from; --dry-run says what each would lose")
	}
	return best, nil
}

// explain says what is lost, and what is to be done.
func (r *recovery) explain() string {
	var b strings.Builder
	chosen := r.Directories[slices.IndexFunc(r.Directories, func(d stoppedRow) bool { return d.Dir == r.Chosen })]
	if len(r.Directories) > 1 {
		escape.Fprintf(&b, "%s has the latest entry.\n", r.Chosen)
	}
	if r.BadSegments > 0 {
		escape.Fprintf(&b, "%s lacks %d files of events, or parts of them.  Those events are lost.\n", r.Chosen, r.BadSegments)
	}
	switch {
	case r.Complete && r.BadSegments > 0:
		b.WriteString("These directories are those of a quorum.  If their machines run, start the nodes instead, and they get the events from each other.\n")
	case r.Complete:
		b.WriteString("Nothing that was acknowledged is lost: these directories are those of a quorum.  If their machines run, start the nodes instead, and the cluster goes on.\n")
	default:
		since := cmp.Or(chosen.written(), "its last snapshot")
		escape.Fprintf(&b, "At most lost: what was acknowledged after %s.  Only %s can have it.\n", since, strings.Join(r.Missing, ", "))
	}
	if r.DryRun {
		b.WriteString("Nothing was changed.\n")
		return b.String()
	}
	escape.Fprintf(&b, `%s is now that of node %s, the first of the new cluster %s.  The old data is in %s.
Stop all other nodes, and start it with "pyro-cluster server --data-dir %s".  Give the others empty directories, and its address in --join.
`, r.Chosen, r.Node, r.Cluster, r.OldData, display.ShellWord(filepath.ToSlash(r.Chosen)))
	backup.WriteSuspended(&b, r.Suspended)
	return b.String()
}
