// Package backup has the commands "backup" and "restore".
package backup

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pyro-cluster/pyro-cluster/cluster"
	"github.com/pyro-cluster/pyro-cluster/cluster/backups"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/display"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/escape"
)

// Command returns the command "backup".
func Command(e *env.Env) *cobra.Command {
	return env.NewGroup("backup", "Back up and restore a cluster",
		`backup saves the cluster's data to a file, and shows what a backup file contains.  "pyro-cluster restore" starts a new cluster from a backup.`,
		newSave(e), newInspect(e), newRemove(e), RestoreCommand(e))
}

func newSave(e *env.Env) *cobra.Command {
	var noEvents bool
	cmd := &cobra.Command{
		Use:   "save FILE",
		Short: "Save a backup of the running cluster",
		Long: `save writes a backup to FILE.  The backup contains all names, groups and subscriptions, the events of durable topics, and the state of
replicated objects.  It includes every change that was acknowledged before the backup began.  The command needs a quorum, and does not interrupt
the cluster.

An existing FILE is replaced only when the new backup is complete and on disk, so a failure leaves it unchanged.  Symbolic links are followed.
The backup is transferred in parts, and --timeout applies to each part.

If FILE is "-", the backup goes to standard output and the summary to standard error.  When the command writes to standard output, a pipe or a
device, it streams the backup, so check the exit code to be sure that the backup is complete.`,
		Example: `  pyro-cluster backup save pyro.backup --ns n1:9090,n2:9090,n3:9090
  pyro-cluster backup save - | gpg --encrypt -r ops >pyro.backup.gpg
  pyro-cluster backup save small.backup --no-events`,
		Args: env.Exactly("FILE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			path, summary := args[0], cmd.OutOrStdout()
			if isStandardOutput(path, summary) {
				path, summary = "-", cmd.ErrOrStderr()
			}
			fetch := fetchFull
			if noEvents {
				fetch = fetchStates
			}
			info, err := saveBackup(e, cmd, path, fetch)
			if err != nil {
				return err
			}
			value := struct {
				File string               `json:"file"`
				Size int64                `json:"size"`
				Lost []cluster.LostEvents `json:"lost"`
			}{args[0], info.Size, info.Lost}
			reportLost(cmd, info)
			return e.Print(summary, value, func(w io.Writer) { escape.Fprintf(w, "saved %s, %s\n", args[0], display.Count(int(info.Size), "byte")) })
		},
	}
	cmd.Flags().BoolVar(&noEvents, "no-events", false, "omit the events of durable topics: the topics are empty after a restore, but replicated objects keep their state")
	return cmd
}

// reportLost lists the events that a backup lacks.
func reportLost(cmd *cobra.Command, info backups.Info) {
	for _, l := range info.Lost {
		fmt.Fprintf(cmd.ErrOrStderr(), "events %d to %d of topic %q are damaged or missing in the backup, since no node has them any more\n", l.First, l.Last, l.Topic)
	}
}

// saveBackup saves a backup to path, where "-" is standard output.  If a node fails midway, it
// starts again at another node, which works only for a regular file.
func saveBackup(e *env.Env, cmd *cobra.Command, path string, fetch fetchBackup) (info backups.Info, err error) {
	_, cancel, err := e.Context(cmd) // only validates --timeout; each part of the backup has its own deadline
	if err != nil {
		return info, err
	}
	cancel()
	c, err := e.Client()
	if err != nil {
		return info, err
	}
	defer c.Close()
	for range backupTries {
		mayStartAgain := false
		write := func(w io.Writer) error {
			err := fetch(cmd.Context(), c, w)
			_, isRegularFile := w.(io.Seeker)
			_, hasTriedAllNodes := errors.AsType[*failover.CallError](err)
			mayStartAgain = isRegularFile && !hasTriedAllNodes
			return env.NamingError(err, e.Nodes)
		}
		if path == "-" {
			info, err = streamBackup(cmd.OutOrStdout(), write)
		} else {
			info, err = backups.Save(path, write)
		}
		if code, _ := env.Classify(err); !mayStartAgain || code != env.ExitUnreachable || cmd.Context().Err() != nil {
			break
		}
	}
	return info, env.FileError(err)
}

const backupTries = 3

// backupRow is a backup as it is printed.
type backupRow struct {
	Cluster     string    `json:"cluster"`
	Saved       time.Time `json:"saved"`
	Revision    uint64    `json:"revision"`
	Names       int       `json:"names"` // groups are not counted
	Groups      int       `json:"groups"`
	Members     int       `json:"members"`
	Subscribers int       `json:"subscribers"`
	Nodes       int       `json:"nodes"`
	Size        int64     `json:"size"` // file size in bytes
	// Unless HasEvents is set, all topics are empty, except those that store replicated objects.
	HasEvents bool                 `json:"has_events"`
	Topics    []backupTopic        `json:"topics"`
	Lost      []cluster.LostEvents `json:"lost"`
	// WithoutState names the replicated objects whose state the backup lacks.
	WithoutState []string  `json:"without_state"`
	Tails        []tailRow `json:"calls_without_snapshot"`
}

// backupTopic is a durable topic in a backup.
type backupTopic struct {
	Name          string `json:"name"`
	Events        uint64 `json:"events"`
	First         uint64 `json:"first"` // First and Last are offsets; First is Last + 1 if there is no event
	Last          uint64 `json:"last"`
	Bytes         uint64 `json:"bytes"`
	Subscriptions int    `json:"subscriptions"`
}

func topicsOf(v *fsm.View) []backupTopic {
	topics := []backupTopic{}
	for t := range v.Topics("") {
		row := backupTopic{Name: t.Name, Events: t.Last + 1 - t.First, First: t.First, Last: t.Last, Bytes: t.Bytes}
		for range t.Cursors() {
			row.Subscriptions++
		}
		topics = append(topics, row)
	}
	return topics
}

func newInspect(e *env.Env) *cobra.Command {
	return env.Without(&cobra.Command{
		Use:   "inspect FILE",
		Short: "Verify a backup and show its contents",
		Long: `inspect checks whether a backup can be restored, by reading all of it as "pyro-cluster restore" does.  The exit code is 6 if the backup is
damaged.  If FILE is "-", the command reads standard input.  If FILE is a directory, it reads the newest scheduled backup there.

REVISION is the number of changes since the cluster was created.  The second table lists the durable topics, with their first and last offsets.
For a replicated Go object in active mode, it names the build that has to run first after a restore.`,
		Example: "  pyro-cluster backup inspect pyro.backup\n  pyro-cluster backup inspect pyro.backup -o json",
		Args:    env.Exactly("FILE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			var b *backups.Backup
			heads := recordHeads{}
			if err := withBackupFile(cmd, args[0], func(file string) (err error) {
				b, err = backups.Scan(file, heads)
				return env.FileError(err)
			}); err != nil {
				return err
			}
			v := b.View
			r := backupRow{
				Cluster: v.ClusterID(), Saved: b.Saved.UTC(), Revision: v.Revision(), Nodes: len(v.Nodes()), Size: b.Size,
				HasEvents: b.HasEvents, Topics: topicsOf(v), Lost: b.Lost, WithoutState: reportMissingStates(cmd, v), Tails: heads.tails(v),
			}
			for range v.Entries("") {
				r.Names++
			}
			for group := range v.Groups("") {
				r.Groups++
				r.Members += len(group.Members)
			}
			for range v.Subscribers() {
				r.Subscribers++
			}
			reportLost(cmd, b.Info)
			return e.Print(cmd.OutOrStdout(), r, func(w io.Writer) {
				env.Row(w, "CLUSTER", "SAVED", "REVISION", "NAMES", "GROUPS", "MEMBERS", "SUBSCRIBERS", "NODES", "SIZE")
				env.Row(w, r.Cluster, r.Saved.Format(time.RFC3339), r.Revision, r.Names, r.Groups, r.Members, r.Subscribers, r.Nodes, r.Size)
				if len(r.Topics) == 0 {
					return
				}
				fmt.Fprintln(w)
				env.Row(w, "TOPIC", "EVENTS", "FIRST", "LAST", "BYTES", "SUBSCRIPTIONS")
				for _, t := range r.Topics {
					env.Row(w, t.Name, t.Events, t.First, t.Last, t.Bytes, t.Subscriptions)
				}
				if b.OnlyStates {
					fmt.Fprintln(w, "\nThe backup was saved without events, except for the states of replicated objects.")
				} else if !r.HasEvents {
					fmt.Fprintln(w, "\nThe backup was saved without events.")
				}
				if len(r.WithoutState) > 0 {
					escape.Fprintf(w, "It lacks the state of %s.\n", strings.Join(r.WithoutState, ", "))
				}
				printTails(w, r.Tails)
			})
		},
	}, "ns", "timeout")
}

func readBackup(cmd *cobra.Command, path string) (b *backups.Backup, err error) {
	err = withBackupFile(cmd, path, func(file string) error {
		b, err = backups.Read(file)
		return env.FileError(err)
	})
	return b, err
}

// ReadOrTake reads a backup, or makes one of the running cluster, without events, if path is empty.
func ReadOrTake(e *env.Env, cmd *cobra.Command, path string) (*backups.Backup, error) {
	if path == "" {
		dir, err := os.MkdirTemp("", "pyro-export-")
		if err != nil {
			return nil, err
		}
		defer os.RemoveAll(dir)
		path = filepath.Join(dir, "backup")
		if _, err := saveBackup(e, cmd, path, fetchNames); err != nil {
			return nil, err
		}
	}
	return readBackup(cmd, path)
}

// RestoreCommand returns the command "restore", which is also below "backup".
func RestoreCommand(e *env.Env) *cobra.Command {
	var dir string
	cmd := &cobra.Command{
		Use:   "restore FILE --data-dir DIR",
		Short: "Start a new cluster from a backup",
		Long: `restore creates a new cluster with the contents of a backup, by setting up DIR as the data directory of its first node.  DIR must not
already contain a node's data.  If FILE is "-", the command reads standard input.  If FILE is a directory, it reads the newest scheduled backup there.

Start the first node with "pyro-cluster server --data-dir DIR".  Start the other nodes with empty data directories, and with the first node's
address in --join.  Do not restore the backup on every node, because each would form its own cluster.  Stop the nodes of the old cluster: they
cannot join the new one, and the restored node exits at its first start if another cluster answers at its --join.

Replicated Python objects are suspended until "pyro-cluster replicate resume".  The scheduled backups of the old cluster stay until
"pyro-cluster backup remove" deletes them.

"pyro-cluster restore" and "pyro-cluster backup restore" are the same command.`,
		Example: `  pyro-cluster restore pyro.backup --data-dir /var/lib/pyro-cluster
  pyro-cluster server --data-dir /var/lib/pyro-cluster --host n1.example.org`,
		Args: env.Exactly("FILE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if dir == "" {
				return env.UsageError(errors.New("no --data-dir"), "name the directory of the new node")
			}
			var b *backups.Backup
			var id cluster.Identity
			if err := withBackupFile(cmd, args[0], func(file string) (err error) {
				b, id, err = backups.Restore(file, dir)
				return env.FileError(err)
			}); err != nil {
				return err
			}
			reportLost(cmd, b.Info)
			value := struct {
				DataDir      string   `json:"data_dir"`
				Cluster      string   `json:"cluster"`
				Node         string   `json:"node"`
				Names        int      `json:"names"`
				Topics       int      `json:"topics"`
				WithoutState []string `json:"without_state"`
				Suspended    []string `json:"suspended,omitempty"`
			}{dir, id.Cluster, id.Node, b.View.Count(), len(topicsOf(b.View)), reportMissingStates(cmd, b.View), SuspendedObjects(b.View)}
			return e.Print(cmd.OutOrStdout(), value, func(w io.Writer) {
				escape.Fprintf(w, "restored %s and %s to %s: node %s of the new cluster %s\n", display.Count(value.Names, "name"), display.Count(value.Topics, "durable topic"), dir, id.Node, id.Cluster)
				WriteSuspended(w, value.Suspended)
			})
		},
	}
	cmd.Flags().StringVar(&dir, "data-dir", "", "data `directory` of the new node (required)")
	return env.Without(cmd, "ns", "timeout")
}
