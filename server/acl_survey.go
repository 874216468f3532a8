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
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/servedcall"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
	"github.com/pyro-cluster/pyro-cluster/internal/client/servertoken"
	"github.com/pyro-cluster/pyro-cluster/internal/node/conductor"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// A survey asks object servers whether they enforce the ACL.
const (
	confirmTimeout = time.Second             // limit for one object
	surveyTimeout  = 2500 * time.Millisecond // limit for all servers
	surveyWorkers  = 64
)

// unenforced answers naming.Operator.Unenforced.  Its callers take an object that is not listed for
// safe, so it lists the unchecked ones too.
func (n *Node) unenforced(ctx context.Context, args []any) (any, error) {
	s, err := n.surveyForCaller(ctx, args)
	for name, uris := range s.Unchecked {
		s.Unconfirmed[name] = append(s.Unconfirmed[name], uris...)
		slices.Sort(s.Unconfirmed[name])
	}
	return s.Unconfirmed, err
}

// surveyACL answers naming.Operator.SurveyACL.
func (n *Node) surveyACL(ctx context.Context, args []any) (any, error) {
	s, err := n.surveyForCaller(ctx, args)
	return map[string]any{"unconfirmed": s.Unconfirmed, "unchecked": s.Unchecked}, err
}

// surveyForCaller surveys the name in args, or with an empty one all that the caller may look up.
func (n *Node) surveyForCaller(ctx context.Context, args []any) (naming.ACLSurvey, error) {
	only, ok := args[0].(string)
	if !ok {
		return naming.ACLSurvey{}, python.TypeError.New("group must be str, not %s", python.ClassName(args[0]))
	}
	visible, err := n.guard.Allowed(ctx, acl.Lookup)
	if err != nil {
		return naming.ACLSurvey{}, err
	}
	return n.survey(ctx, func(name string) bool { return (only == "" || name == only) && visible(name) }), nil
}

// surveyAll is the survey of the web UI, which filters the result for each of its users.
func (n *Node) surveyAll(ctx context.Context) (naming.ACLSurvey, error) {
	if err := n.catchUp(ctx); err != nil {
		return naming.ACLSurvey{}, err
	}
	return n.survey(ctx, func(string) bool { return true }), nil
}

// survey returns the servers that do not confirm that they enforce the ACL, for each wanted name
// whose calls the rules or the secrets restrict.
func (n *Node) survey(ctx context.Context, isWanted func(name string) bool) naming.ACLSurvey {
	rules := n.guard.Rules()
	requiresSecret := n.policy.Secret != nil
	servers := objectServers(n.raft.Load().LocalView(), func(name string) bool {
		restricted, _ := rules.Restricts(name)
		return (restricted || requiresSecret) && isWanted(name)
	})
	answers := n.askServers(ctx, objectsByAddress(servers))
	s := naming.ACLSurvey{Unconfirmed: map[string][]string{}, Unchecked: map[string][]string{}}
	for name, uris := range servers {
		for _, uri := range uris {
			hasConfirmed, wasChecked := answers[uri]
			if !wasChecked {
				s.Unchecked[name] = append(s.Unchecked[name], uri.String())
			} else if !hasConfirmed {
				s.Unconfirmed[name] = append(s.Unconfirmed[name], uri.String())
			}
		}
		slices.Sort(s.Unchecked[name])
		slices.Sort(s.Unconfirmed[name])
	}
	return s
}

// objectsByAddress returns the objects of each server.  An object with several names is listed once.
func objectsByAddress(byName map[string][]python.URI) map[string][]python.URI {
	byAddress := map[string][]python.URI{}
	isListed := map[python.URI]bool{}
	for _, uris := range byName {
		for _, uri := range uris {
			if !isListed[uri] {
				isListed[uri] = true
				byAddress[uri.Location()] = append(byAddress[uri.Location()], uri)
			}
		}
	}
	return byAddress
}

// askServers returns whether each object has confirmed, and omits those for which no time was left.  It
// asks the objects of one server in turn, since each connection takes one of a stock server's threads.  A
// guard's greeting shows that the server is no stock one, so its other objects need not wait.
func (n *Node) askServers(ctx context.Context, byAddress map[string][]python.URI) map[python.URI]bool {
	ctx, cancel := context.WithTimeout(ctx, surveyTimeout)
	defer cancel()
	slots := make(chan struct{}, surveyWorkers)
	var mu sync.Mutex // guards answers
	answers := map[python.URI]bool{}
	ask := func(uri python.URI) (hasGuard bool) {
		slots <- struct{}{}
		defer func() { <-slots }()
		if deadline.HasEnded(ctx) {
			return false
		}
		hasGuard, hasConfirmed := n.confirms(ctx, uri)
		if !deadline.HasEnded(ctx) {
			mu.Lock()
			defer mu.Unlock()
			answers[uri] = hasConfirmed
		}
		return hasGuard
	}

	var workers sync.WaitGroup
	for _, objects := range byAddress {
		workers.Go(func() {
			hasGuard := false
			for _, uri := range objects {
				if hasGuard {
					workers.Go(func() { ask(uri) })
				} else {
					hasGuard = ask(uri)
				}
			}
		})
	}
	workers.Wait()
	return answers
}

// confirms reports whether a server announces that it enforces the ACL.  An object also confirms that
// if it takes no direct calls.
func (n *Node) confirms(ctx context.Context, uri python.URI) (hasGuard, hasConfirmed bool) {
	ctx, cancel := context.WithTimeout(ctx, confirmTimeout)
	defer cancel()
	opts := n.dial
	opts.Serializer, opts.MaxMessageBytes = "serpent", 1<<20
	opts.ConnectAnnotations = core.Annotations{servertoken.GreetingRequest: {}, servedcall.ProbeAnnotation: {}}
	var hasGreeted atomic.Bool
	opts.ValidateHandshake = func(greeting any) error {
		hasGreeted.Store(greeting == servertoken.Greeting)
		return nil
	}
	p := core.NewProxy(uri, opts)
	defer p.Close()
	offered, err := p.Metadata(ctx)
	if err != nil {
		// Others may get in where the node does not, as at a server without TLS.
		return false, false
	}
	hasGuard = hasGreeted.Load()
	// A replicated object of the Python package takes calls only from the leader, which checks the ACL.
	return hasGuard, hasGuard || slices.Contains(offered.Methods, "pc_set_state")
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
