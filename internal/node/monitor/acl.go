package monitor

import (
	"github.com/pyro-cluster/pyro-cluster/internal/node/diagnosis"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// noteACLFile notes that this node's file lacks the ACL in force, so that an edit of the file could undo a
// revocation.  Each node reports for itself, because only it can read its file.
func (c *checker) noteACLFile() {
	if c.ACLDiffers == nil {
		return
	}
	differs, err := c.ACLDiffers()
	switch {
	case err != nil:
		// The note leaves the error out, because that may quote the file to anybody who asks for the status.
		c.report(naming.Condition{
			Kind: diagnosis.ACLFileDiffers, Warning: true,
			What: c.Name + " cannot read valid rules from its --acl-file, so its next start will fail",
			Do:   "Restore or correct the file",
		})
	case differs:
		c.report(naming.Condition{
			Kind: diagnosis.ACLFileDiffers, Warning: true,
			What: c.Name + " has an --acl-file that differs from the ACL in force, and its next start will replace that ACL if the file has changed by then",
			Do:   `To keep the ACL, copy the rules from "pyro-cluster acl list" into the file.  To apply the file now, run "pyro-cluster acl set FILE"`,
		})
	}
}
