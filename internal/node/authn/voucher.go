package authn

import (
	"context"
	"crypto/rand"
	"net/url"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/acl"
	"github.com/pyro-cluster/pyro-cluster/core/auth"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/client/servertoken"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// A voucher is "v1 NODE CALLER TOKEN", where the token's audience is the caller and the server.
const voucherPrefix = "v1 "

// Vouchers are the server tokens by which a node names the client whose calls it forwards.  Their
// key never leaves the process, so only the issuer can verify them.
type Vouchers struct {
	signer auth.Signer
	tokens *auth.Tokens
}

// NewVouchers generates a key.
func NewVouchers() *Vouchers {
	signer := auth.Signer{Name: "node", Key: []byte(rand.Text())}
	tokens, _ := auth.NewTokens(auth.TokenOptions{Keys: map[string][]byte{signer.Name: signer.Key}}) // the key is valid
	return &Vouchers{signer, tokens}
}

// Encode returns the caller of ctx in its wire form: L if it is local or else R, and its name.
func Encode(ctx context.Context) string {
	c, _ := acl.CallerFrom(ctx)
	if c.IsLocal() {
		return "L" + c.Name
	}
	return "R" + c.Name
}

// Issue returns a core.ProxyOptions.ServerToken for a caller from [Encode].
func (v *Vouchers) Issue(node, caller string) func(python.URI) string {
	caller = url.QueryEscape(caller)
	return func(server python.URI) string {
		token, _ := v.signer.TokenFor(caller + " " + server.String()) // the key is valid
		return servertoken.Join(voucherPrefix+node+" "+caller+" "+token, voucherPrefix+caller, server)
	}
}

// ownCaller stands for the node itself.  No result of [Encode] is equal to it.
const ownCaller = "N"

// IssueOwn returns a server token for calls that the node makes on its own behalf.  The server applies no
// rule to them, so the node must have checked the permission of the user who has asked for them.
func (v *Vouchers) IssueOwn(node string, server python.URI) string {
	return v.Issue(node, ownCaller)(server)
}

// Issuer returns the node that can verify a token, if that is a voucher.
func Issuer(token string) (node string, ok bool) {
	rest, ok := strings.CutPrefix(token, voucherPrefix)
	node, _, _ = strings.Cut(rest, " ")
	return node, ok
}

// Verify checks a voucher that was presented to a server.  audience names that server.  See [checkToken] for isLate.
func (v *Vouchers) Verify(voucher, audience string, isLate bool) naming.Authentication {
	parts := strings.Split(voucher, " ")
	if len(parts) != 4 || checkToken(v.tokens.Check, parts[3], parts[2]+" "+audience, isLate) != nil {
		return naming.Authentication{Refusal: "the node's token is not valid for " + audience}
	}
	if parts[2] == ownCaller {
		return naming.Authentication{Verified: true, Node: true}
	}
	caller, _ := url.QueryUnescape(parts[2]) // Issue has escaped it, so this cannot fail
	return naming.Authentication{Verified: true, Forwarded: true, Local: caller[0] == 'L', Name: caller[1:]}
}
