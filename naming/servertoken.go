package naming

import (
	"context"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/client/servertoken"
)

// ServerToken is a core.ProxyOptions.ServerToken that signs with this client's secret, from its
// Credentials or Handshake.  A group proxy that resolves through the client uses it by default.
func (c *Client) ServerToken(server python.URI) string {
	if own := c.opts.Proxy.ServerToken; own != nil {
		return own(server)
	}
	return servertoken.FromOptions(c.opts.Proxy)(server)
}

// Authentication is the nodes' verdict on a server token.
type Authentication struct {
	Refusal   string `pyro:"refusal"`   // why the token is invalid, or empty
	Verified  bool   `pyro:"verified"`  // false if the cluster has no secrets to verify it with
	Name      string `pyro:"name"`      // the user; may be empty
	Forwarded bool   `pyro:"forwarded"` // a node has authenticated the user, and forwards its calls
	Local     bool   `pyro:"local"`     // the user is on that node's machine
	// Node says that a node calls on its own behalf, as it calls a callback.  The node has checked the
	// permission of the user who has asked for these calls, so the server applies no rule to them.
	Node bool `pyro:"node"`
}

// Authenticate verifies a token that a client has presented to the server with the given URI.
// Package acl calls it.
func (o *Operator) Authenticate(ctx context.Context, token string, server python.URI) (a Authentication, err error) {
	err = o.client.call(ctx, o.client.admin, "authenticate", &a, token, server.String())
	return a, oldNodesIfNoMethod(err)
}

// RequiredCredentials reports what the nodes require of their clients.
func (o *Operator) RequiredCredentials(ctx context.Context) (secret, certificate bool, err error) {
	var answer map[string]any
	err = o.client.call(ctx, o.client.admin, "call_rules", &answer, "", []string{})
	return answer["secret"] == true, answer["certificate"] == true, oldNodesIfNoMethod(err)
}

// Unenforced returns the URIs of the servers that do not confirm that they enforce the ACL, by group,
// replicated object or single name.  With an empty name it checks all whose calls the rules restrict.
func (o *Operator) Unenforced(ctx context.Context, group string) (members map[string][]string, err error) {
	err = o.client.call(ctx, o.client.patientAdmin, "unenforced", &members, group)
	return members, oldNodesIfNoMethod(err)
}

// ACLSurvey has the URIs of the objects that may not enforce the ACL, by group, replicated object or
// single name.
type ACLSurvey struct {
	Unconfirmed map[string][]string `pyro:"unconfirmed"` // these were asked, and did not confirm it
	Unchecked   map[string][]string `pyro:"unchecked"`   // the node had no time left for these
}

// SurveyACL is like [Operator.Unenforced], but sets the objects apart that were not checked.
func (o *Operator) SurveyACL(ctx context.Context, group string) (s ACLSurvey, err error) {
	err = o.client.call(ctx, o.client.patientAdmin, "survey_acl", &s, group)
	return s, oldNodesIfNoMethod(err)
}
