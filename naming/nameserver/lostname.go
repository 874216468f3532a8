package nameserver

import (
	"context"
	"net"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/namerules"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/protocol"
)

// A group ends when its last member loses its lease, but that server may only be busy, and join
// again.  Clients of this project are told so, and wait by themselves (namerules.AwaitName).  For a
// stock client the node waits.  The replicated state remembers such groups, so every node knows them.
const (
	// mayReturnFor is how long after its end a group is worth waiting for.
	mayReturnFor = 5 * time.Minute
	// listeningTimeout bounds the check whether the server's process still exists.
	listeningTimeout = 500 * time.Millisecond
)

// justLost returns the URI of the last member of a group that recently ended because that member's
// lease expired.
func justLost(v *fsm.View, name string) (lastMember string, ok bool) {
	now := time.Now().UnixNano()
	for g := range v.ExpiredGroups(now) {
		if g.Name >= name { // the groups are sorted by name
			return g.LastMember, g.Name == name && now-g.Since < int64(mayReturnFor)
		}
	}
	return "", false
}

// notFound returns the error for a name that v does not have.
func notFound(v *fsm.View, name string) error {
	if _, lost := justLost(v, name); lost {
		return namerules.MayReturnError(name)
	}
	return unknownName(name)
}

// awaitLostName holds the lookup of a stock client until a name that was just lost is back, for
// maxWait at most.  It returns the view to answer from.
//
// Such a client sends no deadline, and may poll for the end of a name.  So it is held only if the
// server's port still accepts connections, which suggests that the process is only busy.
func (s *Server) awaitLostName(ctx context.Context, v *fsm.View, name string) (*fsm.View, error) {
	lastMember, lost := justLost(v, name)
	if !lost {
		return v, nil
	}
	if info := core.CallInfoFrom(ctx); info == nil || info.Native || !isListening(ctx, lastMember) {
		return v, nil
	}
	waiting, cancel := s.waiting(ctx, maxWait)
	defer cancel()
	for lost {
		next, ended := s.next(waiting, v.Revision(), fsm.Subject{Kind: fsm.AboutName, Name: name})
		if ended != nil {
			break
		}
		v = next
		_, lost = justLost(v, name)
	}
	if lost && s.draining.Err() != nil { // another node may still see the name return
		return nil, unavailable(errDraining)
	}
	return s.read(ctx)
}

// isListening reports whether the TCP port of a member accepts a connection.
func isListening(ctx context.Context, member string) bool {
	uri, err := python.ParseURI(member)
	if err != nil || uri.Protocol != python.ProtocolObject || uri.Host == "" {
		return false
	}
	dialer := net.Dialer{Timeout: listeningTimeout}
	conn, err := dialer.DialContext(ctx, "tcp", protocol.Location(uri))
	if err != nil {
		return false
	}
	conn.Close()
	return true
}
