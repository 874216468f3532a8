package server

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/acl"
	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/client/servertoken"
	"github.com/pyro-cluster/pyro-cluster/naming"
	"github.com/pyro-cluster/pyro-cluster/replica/conductor"
)

// A survey asks object servers whether they enforce the ACL.
const (
	confirmTimeout = time.Second             // limit for one server
	surveyTimeout  = 2500 * time.Millisecond // limit for all servers
	surveyWorkers  = 64
)

// unenforced answers naming.Operator.Unenforced.
func (n *Node) unenforced(ctx context.Context, args []any) (any, error) {
	only, ok := args[0].(string)
	if !ok {
		return nil, python.TypeError.New("group must be str, not %s", python.ClassName(args[0]))
	}
	visible, err := n.guard.Allowed(ctx, acl.Lookup)
	if err != nil {
		return nil, err
	}
	return n.survey(ctx, func(name string) bool { return (only == "" || name == only) && visible(name) }), nil
}

// surveyAll is the survey of the web UI, which filters the result for each of its users.
func (n *Node) surveyAll(ctx context.Context) (map[string][]string, error) {
	if err := n.catchUp(ctx); err != nil {
		return nil, err
	}
	return n.survey(ctx, func(string) bool { return true }), nil
}

// survey returns the servers that do not confirm that they enforce the ACL, for each wanted name
// whose calls the rules or the secrets restrict.
func (n *Node) survey(ctx context.Context, isWanted func(name string) bool) map[string][]string {
	rules := n.guard.Rules()
	requiresSecret := n.policy.Secret != nil
	servers := objectServers(n.raft.Load().LocalView(), func(name string) bool {
		restricted, _ := rules.Restricts(name)
		return (restricted || requiresSecret) && isWanted(name)
	})
	confirmed := map[python.URI]*atomic.Bool{} // A server with several names is asked once.
	for _, uris := range servers {
		for _, uri := range uris {
			confirmed[uri] = new(atomic.Bool)
		}
	}
	n.askServers(ctx, confirmed)
	unconfirmed := map[string][]string{}
	for name, uris := range servers {
		for _, uri := range uris {
			if !confirmed[uri].Load() {
				unconfirmed[name] = append(unconfirmed[name], uri.String())
			}
		}
		slices.Sort(unconfirmed[name])
	}
	return unconfirmed
}

// askServers sets the flag of each server that confirms in time.
func (n *Node) askServers(ctx context.Context, confirmed map[python.URI]*atomic.Bool) {
	ctx, cancel := context.WithTimeout(ctx, surveyTimeout)
	defer cancel()
	var workers sync.WaitGroup
	slots := make(chan struct{}, surveyWorkers)
	for uri, flag := range confirmed {
		slots <- struct{}{}
		if ctx.Err() != nil {
			break
		}
		workers.Go(func() {
			flag.Store(n.confirms(ctx, uri))
			<-slots
		})
	}
	workers.Wait()
}

// confirms reports whether a server announces that it enforces the ACL, or takes no direct calls.
func (n *Node) confirms(ctx context.Context, uri python.URI) bool {
	ctx, cancel := context.WithTimeout(ctx, confirmTimeout)
	defer cancel()
	opts := n.dial
	opts.Serializer, opts.MaxMessageBytes = "serpent", 1<<20
	var hasGuard atomic.Bool
	opts.ValidateHandshake = func(greeting any) error {
		hasGuard.Store(greeting == servertoken.Greeting)
		return nil
	}
	p := core.NewProxy(uri, opts)
	defer p.Close()
	offered, err := p.Metadata(ctx)
	if err != nil {
		// Others may get in where the node does not, as at a server without TLS.
		return false
	}
	// A replicated object of the Python package takes calls only from the leader, which checks the ACL.
	return hasGuard.Load() || slices.Contains(offered.Methods, "pc_set_state")
}

// objectServers returns the servers behind each wanted name, except for dead members and the nodes.
func objectServers(v *fsm.View, isWanted func(name string) bool) map[string][]python.URI {
	isNode := map[string]bool{}
	for _, node := range v.Nodes() {
		isNode[node.PyroAddress] = true
	}
	servers := map[string][]python.URI{}
	add := func(name string, texts ...string) {
		if !isWanted(name) {
			return
		}
		for _, text := range texts {
			uri, err := python.ParseURI(text)
			isDirect := err == nil && uri.Protocol == "PYRO"
			if isDirect && !isNode[uri.Location()] {
				servers[name] = append(servers[name], uri)
			}
		}
	}
	for e := range v.Entries("") {
		if !belongsToAgents(e) {
			add(e.Name, e.URI)
		}
	}
	// The rules name a replicated object, such as "bank", and not its group "bank.members".
	isReplicaGroup := map[string]bool{}
	for t := range v.Topics(naming.ReplicatedPrefix) {
		var d conductor.Definition
		if json.Unmarshal([]byte(t.Settings), &d) != nil {
			continue
		}
		isReplicaGroup[d.Group] = true
		g, _ := v.Group(d.Group)
		object := strings.TrimPrefix(t.Name, naming.ReplicatedPrefix)
		add(object, d.Members...)
		add(object, liveMembers(g)...)
	}
	for g := range v.Groups("") {
		if !isReplicaGroup[g.Name] {
			add(g.Name, liveMembers(g)...)
		}
	}
	return servers
}

// liveMembers includes the unready and the drained members, which still take direct calls.
func liveMembers(g fsm.Group) (uris []string) {
	for _, m := range g.Members {
		if !m.IsDead() {
			uris = append(uris, m.URI)
		}
	}
	return uris
}

// belongsToAgents reports whether an entry is that of an agent or its host.  "agent host" always
// enforces the ACL.  It cannot confirm that, since it refuses a handshake without a client's secret.
func belongsToAgents(e fsm.Entry) bool {
	return slices.Contains(e.Tags, "agents:host") || slices.Contains(e.Tags, "agents:agent")
}
