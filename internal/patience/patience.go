// Package patience forwards to package deadline, until its last importer has moved there.
package patience

import "github.com/pyro-cluster/pyro-cluster/internal/deadline"

// The functions of package deadline.
var (
	Limit = deadline.After
	Until = deadline.At
	Parts = deadline.Parts
	Pause = deadline.Sleep
)
