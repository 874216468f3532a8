package naming

import (
	"context"
	"net"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/naming/nameserver"
)

// Server is the name server of one node.
//
// Deprecated: Use [nameserver.Server].
type Server = nameserver.Server

// ServerOptions configure a name server.
//
// Deprecated: Use [nameserver.ServerOptions].
type ServerOptions = nameserver.ServerOptions

// NewServer returns the name server of one node.
//
// Deprecated: Use [nameserver.NewServer].
func NewServer(s Store, opts ServerOptions) *Server { return nameserver.NewServer(s, opts) }

// Store holds the state of a name server.
//
// Deprecated: Use [nameserver.Store].
type Store = nameserver.Store

// Prepare makes a command deterministic before it enters the log.
//
// Deprecated: Use [nameserver.Prepare].
func Prepare(v *fsm.View, c fsm.Command) (fsm.Command, error) { return nameserver.Prepare(v, c) }

// Guard enforces the ACL.
//
// Deprecated: Use [nameserver.Guard].
type Guard = nameserver.Guard

// RulesDocument is the name of the document that holds the ACL.
//
// Deprecated: Use [nameserver.RulesDocument].
const RulesDocument = nameserver.RulesDocument

// Admin is what the admin object needs from the cluster.
//
// Deprecated: Use [nameserver.Admin].
type Admin = nameserver.Admin

// AdminServant returns the admin object.
//
// Deprecated: Use [nameserver.AdminServant].
func AdminServant(a Admin) *expose.Servant { return nameserver.AdminServant(a) }

// Leadership reports whether the node is the leader.
//
// Deprecated: Use [nameserver.Leadership].
type Leadership = nameserver.Leadership

// Prober health-checks the members of groups.
//
// Deprecated: Use [nameserver.Prober].
type Prober = nameserver.Prober

// Reaper removes members that stay dead.
//
// Deprecated: Use [nameserver.Reaper].
type Reaper = nameserver.Reaper

// Cleaner removes names whose server is unreachable.
//
// Deprecated: Use [nameserver.Cleaner].
type Cleaner = nameserver.Cleaner

// MinAutoclean is the shortest interval of autoclean.
//
// Deprecated: Use [nameserver.MinAutoclean].
const MinAutoclean = nameserver.MinAutoclean

// Respond answers Pyro's broadcast lookups.
//
// Deprecated: Use [nameserver.Respond].
func Respond(ctx context.Context, conn net.PacketConn, uri python.URI, ready func() bool) error {
	return nameserver.Respond(ctx, conn, uri, ready)
}
