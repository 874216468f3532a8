package monitor

import (
	"fmt"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/node/diagnosis"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// noteHeldFormat notes that this node holds the log format below the newest that its release
// supports.  Each node reports for itself, because only it knows its flags.
func (c *checker) noteHeldFormat() {
	format := c.node.LocalView().Format()
	if !c.HoldsFormat || format < fsm.MinFormat || format >= fsm.Format {
		return
	}
	c.report(naming.Condition{
		Kind: diagnosis.FormatHeld, Warning: true,
		What: fmt.Sprintf("%s holds the log format at %d, so the features of format %d are off", c.Name, format, fsm.Format),
		Do:   "To finish the upgrade, restart it without --hold-format",
	})
}
