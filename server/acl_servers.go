package server

import (
	"context"
	"encoding/json"
	"fmt"
	"strconv"
	"time"

	"github.com/pyro-cluster/pyro-cluster/acl"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/servedcall"
	"github.com/pyro-cluster/pyro-cluster/internal/node/authn"
	"github.com/pyro-cluster/pyro-cluster/naming"
	"github.com/pyro-cluster/pyro-cluster/naming/nameserver"
)

const (
	voucherMessage = "verify voucher"
	maxACLAge      = time.Second // maximum staleness of the rules sent to an object server
	maxMembers     = 10_000      // methods and attributes of one object
)

// guardMethods returns the methods for object servers that enforce the ACL.
func (n *Node) guardMethods() []expose.Method {
	return []expose.Method{
		{Name: "call_rules", Params: []expose.Param{{Name: "name"}, {Name: "members"}}, Contract: expose.ReadOnly, Func: n.callRules},
		{Name: "authenticate", Params: []expose.Param{{Name: "token"}, {Name: "audience"}, {Name: "late", Optional: true, Default: false}}, Contract: expose.Idempotent, Func: n.authenticate},
		{Name: "unenforced", Params: []expose.Param{{Name: "group"}}, Contract: expose.Idempotent, Func: n.unenforced},
		{Name: "survey_acl", Params: []expose.Param{{Name: "group"}}, Contract: expose.Idempotent, Func: n.surveyACL},
	}
}

func (n *Node) callRules(ctx context.Context, args []any) (any, error) {
	var name string
	var members []string
	if python.Convert(&name, args[0]) != nil || python.Convert(&members, args[1]) != nil || len(members) > maxMembers {
		return nil, python.TypeError.New("want a name, and a list of at most %d methods and attributes", maxMembers)
	}
	if err := n.aclKnown.Check(ctx); err != nil {
		return nil, err
	}
	view, err := n.raft.Load().RecentView(ctx, maxACLAge)
	if err != nil {
		return nil, &servedcall.NotRunError{Err: python.ConnectionClosedError.New("the node's ACL may be stale: %v", err)}
	}
	// The version is read first.  If the rules change in between, the server fetches them once more.
	version := "default"
	if d, ok := view.Document(nameserver.RulesDocument); ok {
		version = fmt.Sprintf("%d@%d", d.Modified, d.Time) // a cluster that is set up anew repeats revisions
	}
	rules := []any{}
	if len(members) > 0 { // A poll names none.
		for _, r := range n.guard.Rules().ForObject(name, members) {
			rules = append(rules, map[string]any{"who": r.Who, "allow": r.Allow, "deny": r.Deny})
		}
	}
	return map[string]any{"rules": rules, "secret": n.policy.Secret != nil, "certificate": n.policy.Certificate, "version": version}, nil
}

func (n *Node) authenticate(ctx context.Context, args []any) (any, error) {
	var token, audience string
	if python.Convert(&token, args[0]) != nil || python.Convert(&audience, args[1]) != nil || audience == "" {
		return nil, python.TypeError.New("want a token and a URI, as strings")
	}
	a, err := n.verifyToken(ctx, token, audience, args[2] == true)
	if err != nil {
		return nil, python.PyroError.New("the node that issued the token does not answer: %v", err)
	}
	return map[string]any{"refusal": a.Refusal, "verified": a.Verified, "name": a.Name, "forwarded": a.Forwarded, "local": a.Local, "node": a.Node}, nil
}

func (n *Node) verifyToken(ctx context.Context, token, audience string, isLate bool) (a naming.Authentication, err error) {
	raft := n.raft.Load()
	issuer, ok := authn.Issuer(token)
	if !ok {
		return n.policy.Verify(token, audience, isLate), nil
	}
	if issuer == raft.ID() {
		return n.vouchers.Verify(token, audience, isLate), nil
	}
	request, _ := json.Marshal([3]string{token, audience, strconv.FormatBool(isLate)}) // strings always encode
	reply, err := raft.Send(ctx, issuer, append([]byte(voucherMessage), request...))
	if err == nil {
		err = json.Unmarshal(reply, &a)
	}
	return a, err
}

// verifyVoucher answers a voucherMessage.
func (n *Node) verifyVoucher(_ context.Context, _ string, body []byte) ([]byte, error) {
	var request [3]string // A node of 0.10 sends two.
	if err := json.Unmarshal(body[len(voucherMessage):], &request); err != nil {
		return nil, err
	}
	return json.Marshal(n.vouchers.Verify(request[0], request[1], request[2] == "true"))
}

// vouch returns the caller of ctx, and the tokens for connections on its behalf.
func (n *Node) vouch(ctx context.Context) (caller string, token func(python.URI) string) {
	if c, ok := acl.CallerFrom(ctx); !ok || c.Stranger {
		return "", nil
	}
	caller = authn.Encode(ctx)
	return caller, n.vouchers.Issue(n.raft.Load().ID(), caller)
}

// ownToken returns a server token for the calls that this node makes on its own behalf.
func (n *Node) ownToken(server python.URI) string {
	return n.vouchers.IssueOwn(n.raft.Load().ID(), server)
}

// isUnrestricted reports whether the ACL lets everybody call all methods of an object.
func (n *Node) isUnrestricted(object string) bool {
	isRestricted, _ := n.guard.Rules().Restricts(object)
	return !isRestricted
}
