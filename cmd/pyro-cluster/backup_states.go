package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pyro-cluster/pyro-cluster/cluster/backups"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/display"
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
	err := c.BackupStates(ctx, w)
	if errors.Is(err, python.TypeError) {
		return fetchStatesOfEarlierNode(ctx, c, w)
	}
	return err
}

// fetchStatesOfEarlierNode is fetchStates for a node before release 0.6, which sends all events or none.
func fetchStatesOfEarlierNode(ctx context.Context, c *naming.Client, w io.Writer) error {
	dir, err := os.MkdirTemp("", "pyro-backup-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	path := filepath.Join(dir, "backup")
	spool := func(fetch fetchBackup) error {
		_, err := backups.Save(path, func(file io.Writer) error { return fetch(ctx, c, file) })
		return err
	}

	// A cluster without replicated objects needs neither the transfer of all events nor the permission for it.
	if err := spool(fetchNames); err != nil {
		return err
	}
	names, err := backups.Read(path)
	if err != nil {
		return err
	}
	if !names.View.HasObjectStates() {
		return copyFile(w, path)
	}
	if err := spool(fetchFull); err != nil {
		return err
	}
	return backups.CopyStates(w, path)
}

func copyFile(w io.Writer, path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = io.Copy(w, f)
	return err
}

// reportMissingStates warns of the replicated objects whose state a backup lacks, and returns their names.
func reportMissingStates(cmd *cobra.Command, v *fsm.View) []string {
	objects := []string{}
	warn := func(object, consequence string) {
		objects = append(objects, object)
		fmt.Fprintf(cmd.ErrOrStderr(), "the backup lacks the state of the replicated object %s: %s\n", object, consequence)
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
