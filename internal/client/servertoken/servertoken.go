// Package servertoken makes the tokens by which clients prove their identity to object servers,
// which must not see a secret.  A token is valid once, for one URI, and the nodes verify it.
//
// It travels with a resumption key, which is the same for all connections of one process and user
// to that URI.  While no node answers, a server recognizes its earlier clients by it.
//
// The secret must be random, because a server could test guesses against a token.  Without TLS, an
// eavesdropper can replay a token once at each node, and a resumption key while the nodes are down.
package servertoken

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"strings"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/auth"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/textfile"
)

// Greeting is the answer to a handshake by which a server announces that it enforces the ACL.
const Greeting = "hello, the ACL is enforced"

// GreetingRequest is the annotation of a handshake that asks for the [Greeting].  Without it, a server gives
// its usual answer while everybody may call it, and so does one whose program has an answer of its own.
const GreetingRequest = "PCGR"

const annotation = "PCTK"

var processKey = []byte(rand.Text())

// credentialsTimeout bounds the wait for a secret, since ServerToken has no context.
const credentialsTimeout = time.Second

// FromOptions is like [FromSecret], for the secret that a new connection to the nodes would send.
func FromOptions(nodes core.ProxyOptions) func(python.URI) string {
	return func(server python.URI) string {
		ctx, cancel := context.WithTimeout(context.Background(), credentialsTimeout)
		defer cancel()
		return FromSecret(CurrentSecret(ctx, nodes))(server)
	}
}

// CurrentSecret returns the secret that Credentials gives now, or else the one in Handshake.
func CurrentSecret(ctx context.Context, nodes core.ProxyOptions) string {
	if nodes.Credentials != nil {
		handshake, err := nodes.Credentials(ctx)
		if secret := auth.SecretOf(handshake); err == nil && isSecret(secret) {
			return secret
		}
	}
	return auth.SecretOf(nodes.Handshake)
}

// isSecret reports whether text is neither empty nor a token.
func isSecret(text string) bool { return text != "" && !strings.HasPrefix(text, "p1:") }

// FromSecret returns a [core.ProxyOptions].ServerToken that signs with the secret in a handshake
// for the nodes.  Its result is empty if there is no secret that can sign.
func FromSecret(handshake any) func(python.URI) string {
	secret := auth.SecretOf(handshake)
	key := secret[strings.IndexByte(secret, ':')+1:]
	signer := auth.Signer{Name: auth.SecretName(secret), Key: []byte(textfile.Trim(key))}
	return func(server python.URI) string {
		if !isSecret(secret) {
			return ""
		}
		token, err := signer.TokenFor(server.String())
		if err != nil {
			return "" // a server that requires a token explains its refusal
		}
		return Join(token, secret, server)
	}
}

// Join puts the resumption key before a token.  user is any text that distinguishes the users of
// this process, and is not revealed.
func Join(token, user string, server python.URI) string {
	mac := hmac.New(sha256.New, processKey)
	fmt.Fprintf(mac, "%q%s", user, server)
	return fmt.Sprintf("%x %s", mac.Sum(nil), token)
}

// Presented returns what the client has sent with the handshake of ctx, or empty strings.
func Presented(ctx context.Context) (resumptionKey, token string) {
	resumptionKey, token, _ = strings.Cut(string(core.CallInfoFrom(ctx).Annotations[annotation]), " ")
	if len(resumptionKey) != 2*sha256.Size {
		return "", ""
	}
	return resumptionKey, token
}
