package monitor

import (
	"fmt"
	"path/filepath"

	"github.com/pyro-cluster/pyro-cluster/internal/base/text/display"
	"github.com/pyro-cluster/pyro-cluster/internal/node/diagnosis"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// noteOtherBackups notes the backups in this node's directory that its schedule never deletes.
func (c *checker) noteOtherBackups() {
	if c.OtherBackups == nil {
		return
	}
	for _, set := range c.OtherBackups() {
		count := display.Count(len(set.Files), "backup")
		note := naming.Condition{Kind: diagnosis.OtherBackups, Warning: true}
		if set.Cluster != "" {
			note.What = fmt.Sprintf("%s keeps %s of another cluster, %s, in %s (%d bytes, up to %s)", c.Name, count, set.Cluster, c.BackupDir, set.Bytes, set.Files[len(set.Files)-1])
			note.Do = fmt.Sprintf(`They may be the only copy of that cluster's data.  Once you have restored it and copied the newest file elsewhere, or no longer need it, run "pyro-cluster backup remove %s --cluster %s" on that machine`,
				display.ShellWord(filepath.ToSlash(c.BackupDir)), display.ShellWord(set.Cluster))
		} else {
			oldest := filepath.ToSlash(filepath.Join(c.BackupDir, set.Files[0]))
			note.What = fmt.Sprintf("%s keeps %s that it cannot read, beginning with %s", c.Name, count, oldest)
			note.Do = fmt.Sprintf(`On that machine, "pyro-cluster backup inspect %s" says why, and "pyro-cluster backup remove %[1]s" deletes it`, display.ShellWord(oldest))
		}
		c.report(note)
	}
}
