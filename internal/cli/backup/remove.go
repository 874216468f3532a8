package backup

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pyro-cluster/pyro-cluster/cluster/backups"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/display"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/escape"
)

func newRemove(e *env.Env) *cobra.Command {
	var cluster string
	cmd := &cobra.Command{
		Use:   "remove PATH",
		Short: "Delete the scheduled backups of a former cluster",
		Long: `remove deletes scheduled backups on this machine.  If PATH is a directory, it deletes those of the cluster that --cluster names.  If PATH
is one scheduled backup, it deletes that file, even if it is damaged.

A node deletes only the backups of its own cluster, and a restored or recovered cluster has a new id.  So the earlier backups stay until you
delete them.  "pyro-cluster status" names their cluster.`,
		Example: `  pyro-cluster backup remove /var/backups/pyro --cluster c-5f0e3a9c41d7b268
  pyro-cluster backup remove /var/backups/pyro/pyro-20260101T120000Z.backup`,
		Args: env.Exactly("PATH"),
		RunE: func(cmd *cobra.Command, args []string) error {
			files, err := filesToRemove(args[0], cluster)
			if err != nil {
				return env.FileError(err)
			}
			for _, file := range files {
				if err := backups.Remove(file); err != nil {
					return env.FileError(err)
				}
			}
			return e.Print(cmd.OutOrStdout(), map[string][]string{"removed": files}, func(w io.Writer) {
				escape.Fprintf(w, "removed %s\n", display.Count(len(files), "backup"))
			})
		},
	}
	cmd.Flags().StringVar(&cluster, "cluster", "", "`id` of the cluster whose backups are deleted from a directory")
	return env.Without(cmd, "ns", "timeout")
}

// filesToRemove returns the paths of a cluster's backups in a directory, or path itself if it is a file.
func filesToRemove(path, cluster string) (files []string, err error) {
	info, err := os.Stat(path)
	switch {
	case err != nil:
		return nil, err
	case !info.IsDir() && cluster != "":
		return nil, env.UsageError(errors.New("--cluster is for a directory"), "leave it out to delete one file")
	case !info.IsDir():
		return []string{path}, nil
	}
	sets, err := backups.List(path)
	if err != nil {
		return nil, err
	}
	var present []string
	for _, set := range sets {
		if set.Cluster == "" {
			continue
		}
		if set.Cluster == cluster {
			for _, name := range set.Files {
				files = append(files, filepath.Join(path, name))
			}
			return files, nil
		}
		present = append(present, fmt.Sprintf("%s (newest: %s)", set.Cluster, set.Files[len(set.Files)-1]))
	}
	if len(present) == 0 {
		return nil, env.Fail(env.ExitNotFound, fmt.Errorf("%s has no readable scheduled backup", path), "name the --backup-dir of a node, or one file")
	}
	hint := "it has those of " + strings.Join(present, " and ")
	if cluster == "" {
		return nil, env.UsageError(fmt.Errorf("no --cluster says which backups to delete from %s", path), hint)
	}
	return nil, env.Fail(env.ExitNotFound, fmt.Errorf("%s has no backup of cluster %s", path, cluster), hint)
}
