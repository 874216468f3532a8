package guard

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/auth"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/servedcall"
	"github.com/pyro-cluster/pyro-cluster/internal/client/servertoken"
)

const (
	// NodeTimeout bounds a question to the nodes.
	NodeTimeout = 2 * time.Second
	// resumeTimeout replaces NodeTimeout for a client that was verified before.  It fits within the
	// client's connect timeout.
	resumeTimeout = 250 * time.Millisecond
	maxResumed    = 10_000
	maxUserToken  = 512 // bytes; package auth refuses a longer one
)

// Verdict is the nodes' verdict on a server token.  naming.Authentication explains the fields.
type Verdict struct {
	Refusal   string
	Verified  bool
	Name      string
	Forwarded bool
	Local     bool
	Node      bool
}

// Credentials are those that the nodes require, or those that a client has proved.
type Credentials struct{ Secret, Certificate bool }

// Client is the identity of a connection.
type Client struct {
	Verdict
	proved Credentials
	object string // the one that its handshake has named
	// The client has sent a token that nobody has verified, because none was needed then.
	hasUncheckedSecret, hasUncheckedVoucher bool
}

// newClient combines the verdict on a token with the certificate of the handshake of ctx.
func newClient(ctx context.Context, token string, v Verdict) Client {
	info := core.CallInfoFrom(ctx)
	c := Client{Verdict: v, object: info.Object}
	c.proved = Credentials{Secret: v.Verified, Certificate: v.Forwarded || v.Node || info.PeerCertificate() != nil}
	c.hasUncheckedSecret = !v.Verified && isUserToken(token)
	return c
}

// IsNodeFor reports whether the client is a node that has checked the permission for calls of that object.
func (c Client) IsNodeFor(object string) bool { return c.Node && c.object == object }

// Missing returns why nodes with these requirements would not admit the client, or "".
func (c Client) Missing(required Credentials) string {
	switch {
	case required.Secret && !c.proved.Secret:
		return "the cluster requires a secret, of 16 bytes or more for direct calls"
	case required.Certificate && !c.proved.Certificate:
		return "the cluster requires a client certificate"
	}
	return ""
}

// MustReconnect reports whether the cluster has begun to require secrets after the client's handshake.
// A user with a valid secret would be denied for as long as the connection lasts.
func (c Client) MustReconnect(required Credentials) bool {
	return c.hasUncheckedSecret && required.Secret
}

// Dismiss ends the connection of a served call, and returns the error for that call.
func Dismiss(ctx context.Context) error {
	servedcall.Dismiss(ctx)
	return &servedcall.NotRunError{Err: python.ConnectionClosedError.New("the cluster now restricts calls: connect again")}
}

// Verifier identifies the clients of a server with the help of the nodes.  While no node answers, it
// recognizes the clients that it has verified before.  It is safe for concurrent use.
type Verifier struct {
	// Ask has the nodes verify a token that was presented to the server with that URI.
	Ask func(ctx context.Context, token string, server python.URI) (Verdict, error)
	// Outage is set while the nodes are known not to answer.
	Outage atomic.Bool

	mu       sync.Mutex         // guards verified
	verified map[string]Verdict // keyed by resumption key
}

// Identify returns the client of the handshake of ctx.  An error refuses that client.
func (v *Verifier) Identify(ctx context.Context, self python.URI) (Client, error) {
	key, token := servertoken.Presented(ctx)
	if token == "" {
		return newClient(ctx, "", Verdict{}), nil
	}
	verdict, err := v.verify(ctx, key, token, self)
	return newClient(ctx, token, verdict), err
}

func (v *Verifier) verify(ctx context.Context, key, token string, self python.URI) (Verdict, error) {
	v.mu.Lock()
	last, known := v.verified[key]
	v.mu.Unlock()
	// A failure to verify counts as an outage below, so a user must not be able to cause one, as it
	// could with a token that names an absent node as its issuer.
	known = known && (last.Forwarded || last.Node || isUserToken(token))
	if known && v.Outage.Load() {
		return last, nil
	}
	timeout := NodeTimeout
	if known {
		timeout = resumeTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	verdict, err := v.Ask(ctx, token, self)
	if err != nil && known {
		return last, nil
	}
	if err != nil {
		return verdict, fmt.Errorf("the nodes cannot verify the token: %v", err)
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	delete(v.verified, key)
	if verdict.Refusal != "" {
		return verdict, fmt.Errorf("%w: %s", &auth.Denied{Reason: verdict.Refusal}, verdict.Refusal)
	}
	for random := range v.verified {
		if len(v.verified) < maxResumed {
			break
		}
		delete(v.verified, random)
	}
	if v.verified == nil {
		v.verified = map[string]Verdict{}
	}
	v.verified[key] = verdict
	return verdict, nil
}

// isUserToken reports whether a token has the form that any node accepts or refuses by itself.
func isUserToken(token string) bool {
	return strings.HasPrefix(token, "p1:") && len(token) <= maxUserToken && utf8.ValidString(token)
}
