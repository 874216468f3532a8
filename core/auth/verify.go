package auth

import (
	"context"
	"strings"
)

// tokenScope changes how a token is verified.  It travels in the context, so that it reaches the
// token check inside any [Check].
type tokenScope struct {
	audience string // see Signer.TokenFor
	recheck  bool   // see Recheck
}

type tokenScopeKey struct{}

func tokenScopeOf(ctx context.Context) tokenScope {
	scope, _ := ctx.Value(tokenScopeKey{}).(tokenScope)
	return scope
}

// ForAudience wraps check so that it accepts only tokens that [Signer.TokenFor] made for audience.
// Secrets and passwords are checked as before.
func ForAudience(audience string, check Check) Check {
	return func(ctx context.Context, handshake any) error {
		scope := tokenScopeOf(ctx)
		scope.audience = audience
		return check(context.WithValue(ctx, tokenScopeKey{}, scope), handshake)
	}
}

// Recheck returns nil if a secret or token that check has accepted earlier has not been revoked
// since: check still knows the secret, or the key that signed the token.  It ignores the token's
// age and earlier use, so it must not be used to admit a client.
func Recheck(check Check, secret string) error {
	return RecheckContext(context.Background(), check, secret)
}

// RecheckContext is [Recheck] for a check that needs its context, as [From] needs the client's address.
func RecheckContext(ctx context.Context, check Check, secret string) error {
	return check(context.WithValue(ctx, tokenScopeKey{}, tokenScope{recheck: true}), secret)
}

// SecretOf returns the token or secret in a handshake that [SecretFile] verifies, or "" if there is
// none.
func SecretOf(handshake any) string {
	if token, ok := field(handshake, "token"); ok && strings.HasPrefix(token, tokenVersion+":") {
		return token
	}
	secret, _ := field(handshake, "secret")
	return secret
}
