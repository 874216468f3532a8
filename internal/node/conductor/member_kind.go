package conductor

import (
	"crypto/subtle"
	"maps"

	"github.com/pyro-cluster/pyro-cluster/core/pipeline"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// endpoint is the address and credential of a member.
type endpoint struct {
	uri       python.URI
	token     string // secret that the server supplied when it joined; empty for a stock server
	getsToken bool   // the leader identifies itself with [Options].OwnToken
}

func (e endpoint) kind() memberKind {
	if e.token == "" {
		return stockServer{}
	}
	return packageServer{token: e.token}
}

// memberKind abstracts the differences between a stock Pyro5 server and a server of the Python
// package.
type memberKind interface {
	// handshake returns what the leader of a term sends when it connects, or nil for the node's
	// default.  A server of the package gets the offers too, and ignores those that it does not know.
	handshake(term uint64, offers map[string]any) any
	// hasToken reports whether the server has joined with this token.
	hasToken(token string) bool
	// isFenced reports whether the server refuses the requests of a deposed leader, and those of a
	// connection that the leader has given up.  Any other server may run them as orphans.
	isFenced() bool
	// hasLease reports whether the server is a member only for as long as it renews a lease.
	hasLease() bool
	// needsProbe reports whether a user has written the state methods and chosen the instance mode,
	// so that the nodes must check them.
	needsProbe() bool
	// closesAfter reports whether the server closes the connection after this reply.
	closesAfter(reply *pipeline.Reply) bool
	// lossHint returns a sentence with a likely reason why the request has broken the connection, or
	// "".
	lossHint(request *pipeline.Request) string
}

// stockServer is a Pyro5 daemon that knows nothing of the cluster.
type stockServer struct{}

func (stockServer) handshake(uint64, map[string]any) any   { return nil }
func (stockServer) hasToken(string) bool                   { return false }
func (stockServer) isFenced() bool                         { return false }
func (stockServer) hasLease() bool                         { return false }
func (stockServer) needsProbe() bool                       { return true }
func (stockServer) closesAfter(reply *pipeline.Reply) bool { return endsConnection(reply) }

func (stockServer) lossHint(request *pipeline.Request) string {
	// A stock server hangs up if it lacks the serializer of a request.
	if request.Serializer().ID() == (python.Msgpack{}).ID() {
		return ". Check that the servers have the package msgpack, which this call uses"
	}
	return ""
}

// packageServer is a server of pc.serve, which has joined by itself.
type packageServer struct{ token string }

func (s packageServer) handshake(term uint64, offers map[string]any) any {
	handshake := map[string]any{"token": s.token, "term": int64(term)}
	maps.Copy(handshake, offers)
	return handshake
}

func (s packageServer) hasToken(token string) bool {
	return subtle.ConstantTimeCompare([]byte(token), []byte(s.token)) == 1
}

func (packageServer) isFenced() bool                    { return true }
func (packageServer) hasLease() bool                    { return true }
func (packageServer) needsProbe() bool                  { return false }
func (packageServer) closesAfter(*pipeline.Reply) bool  { return false }
func (packageServer) lossHint(*pipeline.Request) string { return "" }
