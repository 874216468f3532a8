// Package notify reports a service's state to systemd.
//
// Deprecated: This was a part of the command, and is not a library.  A program that embeds a node
// learns its state from server.Config.OnStateChange.
package notify

import (
	"github.com/pyro-cluster/pyro-cluster/internal/cli/sdnotify"
)

// Service is the path of systemd's notification socket.
//
// Deprecated: See the package comment.
type Service = sdnotify.Service
