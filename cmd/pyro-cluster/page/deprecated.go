// Package page connects the web UI (package console) to a node.
//
// Deprecated: This was a part of the command, and is not a library.  Package server runs a whole node,
// with its web UI.
package page

import (
	"github.com/pyro-cluster/pyro-cluster/internal/node/webui"
)

// Options configure a [Page].
//
// Deprecated: See the package comment.
type Options = webui.Options

// Node is what the web UI needs of its node.
//
// Deprecated: See the package comment.
type Node = webui.Node

// Page is the web UI of a node.
//
// Deprecated: See the package comment.
type Page = webui.Page

// Traffic collects the call metrics that the web UI shows.
//
// Deprecated: See the package comment.
type Traffic = webui.Traffic

// New returns the web UI of a node.
//
// Deprecated: See the package comment.
func New(opts Options) (*Page, error) { return webui.New(opts) }

// NewTraffic returns an empty Traffic.
//
// Deprecated: See the package comment.
func NewTraffic() *Traffic { return webui.NewTraffic() }
