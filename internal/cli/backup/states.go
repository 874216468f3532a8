package backup

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/display"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/escape"
	"github.com/pyro-cluster/pyro-cluster/internal/node/diagnosis"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// fetchBackup writes one kind of backup of the running cluster to w.
type fetchBackup func(ctx context.Context, c *naming.Client, w io.Writer) error

func fetchFull(ctx context.Context, c *naming.Client, w io.Writer) error {
	return c.Backup(ctx, w, true)
}

// fetchNames leaves out all events, and with them the states of replicated objects.
func fetchNames(ctx context.Context, c *naming.Client, w io.Writer) error {
	return c.Backup(ctx, w, false)
}

// fetchStates leaves out the events of the user's topics.
func fetchStates(ctx context.Context, c *naming.Client, w io.Writer) error {
	return c.BackupStates(ctx, w)
}

// reportMissingStates warns of the replicated objects whose state a backup lacks, and returns their names.
//
// Stored data: up to release 0.5, a backup without events also left out these states.
func reportMissingStates(cmd *cobra.Command, v *fsm.View) []string {
	objects := []string{}
	warn := func(object, consequence string) {
		objects = append(objects, object)
		escape.Fprintf(cmd.ErrOrStderr(), "the backup lacks the state of the replicated object %s: %s\n", object, consequence)
	}
	for t := range v.Topics(naming.ReplicatedPrefix) {
		if t.Last > 0 && t.First > t.Last {
			object := strings.TrimPrefix(t.Name, naming.ReplicatedPrefix)
			warn(object, fmt.Sprintf(`"pyro-cluster replicate resume %s" takes that of a server that has kept running.  `+
				`Restarted servers of pc.serve need --allow-empty, and restarted stock servers supply their initial state`, display.ShellWord(object)))
		}
	}
	for object, topics := range diagnosis.ReplicatedGoObjects(v) {
		if topics.HaveLostState(v) {
			warn(object, fmt.Sprintf(`its replicas refuse to start.  To start it empty, remove the topics %s and %s with "pyro-cluster events remove"`,
				display.ShellWord(topics.Log), display.ShellWord(topics.Snapshots)))
		}
	}
	return objects
}

// SuspendedObjects returns the replicated objects that a restore or a recovery of v suspends.
func SuspendedObjects(v *fsm.View) (objects []string) {
	for t := range v.Topics(naming.ReplicatedPrefix) {
		objects = append(objects, strings.TrimPrefix(t.Name, naming.ReplicatedPrefix))
	}
	return objects
}

// WriteSuspended tells the operator how to resume each object.
func WriteSuspended(w io.Writer, objects []string) {
	for _, object := range objects {
		escape.Fprintf(w, "The replicated object %s is suspended until you run \"pyro-cluster replicate resume %s\".\n", object, display.ShellWord(object))
	}
}
