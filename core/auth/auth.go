// Package auth authenticates clients for [core.DaemonOptions.ValidateHandshake]: by address, shared
// secret, password, signed token or mTLS certificate.
//
//	users, err := auth.NewPasswords(auth.PasswordOptions{File: "users"})
//	...
//	opts := core.DaemonOptions{ValidateHandshake: auth.Require(users.Check)}
//
// A client sends its credentials in the handshake of each connection: [core.ProxyOptions.Handshake]
// and [core.ProxyOptions.Credentials] in Go, proxy._pyroHandshake in Python.  The handshake is a
// dict with the keys that the checks need ("secret", "user" and "password", "token"), or just the
// secret or token.
//
// Secrets and passwords cross the network as they are: use TLS wherever that is not a loopback
// interface.  See docs/operate/security.md.
package auth

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/textfile"
)

// Check authenticates a new client by its handshake and the [core.CallInfo] of ctx.  An error
// refuses the client, which gets its text.  A check that identifies the client calls
// [core.SetPrincipal].
type Check func(ctx context.Context, handshake any) error

// Denied is a refusal that hides its reason from the client, which sees only "access denied".  A Go
// client's error matches [core.ErrAccessDenied] and [core.ErrNotAdmitted].
type Denied struct {
	Reason string // logged, but not sent to the client
}

// Error returns the text for the client.
func (*Denied) Error() string { return "access denied" }

// LogValue returns the text for the log, with the reason.
func (d *Denied) LogValue() slog.Value { return slog.StringValue(d.Error() + ": " + d.Reason) }

func denied(format string, args ...any) error { return &Denied{fmt.Sprintf(format, args...)} }

// Require makes a validator for a daemon.  It answers "hello", as Pyro5 does, to clients that pass
// all checks.
func Require(checks ...Check) func(ctx context.Context, handshake any) (any, error) {
	check := All(checks...)
	return func(ctx context.Context, handshake any) (any, error) { return "hello", check(ctx, handshake) }
}

// All accepts clients that pass every check.  It stops at the first failure.
func All(checks ...Check) Check {
	return func(ctx context.Context, handshake any) error {
		for _, check := range checks {
			if err := check(ctx, handshake); err != nil {
				return err
			}
		}
		return nil
	}
}

// Any accepts clients that pass at least one check.  It stops at the first success, and accepts
// nobody if there are no checks.
func Any(checks ...Check) Check {
	return func(ctx context.Context, handshake any) error {
		principal := principalOf(ctx)
		var reasons []string
		var told error
		for _, check := range checks {
			err := check(ctx, handshake)
			if err == nil {
				return nil
			}
			core.SetPrincipal(ctx, principal) // undo any principal that the failed attempt set
			if d, ok := errors.AsType[*Denied](err); ok {
				reasons = append(reasons, d.Reason)
			} else if told == nil {
				told = err
			}
		}
		if told != nil {
			return told
		}
		return denied("%s", strings.Join(reasons, "; "))
	}
}

func principalOf(ctx context.Context) string {
	if info := core.CallInfoFrom(ctx); info != nil {
		return info.Principal
	}
	return ""
}

// From accepts clients whose address is in one of the networks: "10.0.0.0/8", "2001:db8::/32", a
// single address, or "unix" for Unix sockets.
func From(networks ...string) (Check, error) {
	var prefixes []netip.Prefix
	unix := false
	for _, n := range networks {
		if n == "unix" {
			unix = true
			continue
		}
		p, err := parseNetwork(n)
		if err != nil {
			return nil, err
		}
		prefixes = append(prefixes, p)
	}
	return func(ctx context.Context, _ any) error {
		info := core.CallInfoFrom(ctx)
		if info == nil || info.Peer == nil {
			return denied("address unknown")
		}
		if _, ok := info.Peer.(*net.UnixAddr); ok && unix {
			return nil
		}
		peer, err := netip.ParseAddrPort(info.Peer.String())
		if err != nil {
			return denied("address %s is not in %v", info.Peer, networks)
		}
		address := peer.Addr().Unmap().WithZone("")
		if !slices.ContainsFunc(prefixes, func(p netip.Prefix) bool { return p.Contains(address) }) {
			return denied("address %s is not in %v", address, networks)
		}
		return nil
	}, nil
}

func parseNetwork(text string) (netip.Prefix, error) {
	if address, err := netip.ParseAddr(text); err == nil {
		address = address.Unmap()
		return netip.PrefixFrom(address, address.BitLen()), nil
	}
	p, err := netip.ParsePrefix(text)
	if err != nil {
		return p, fmt.Errorf("auth: network %q: want an address, address/bits, or unix", text)
	}
	return p.Masked(), nil
}

// Secret accepts clients that know one of the shared secrets.  Several allow rotation.  The part of
// a secret before its first colon becomes the client's principal: "billing:9fK2…" identifies
// billing.
//
// A secret such as "ops:", which has only a name, is an error.
func Secret(secrets ...string) (Check, error) {
	if slices.ContainsFunc(secrets, isNameOnly) {
		return nil, fmt.Errorf("auth: %w", errNameOnly)
	}
	return oneOfSecrets(secrets)
}

var errNameOnly = errors.New("a secret has nothing after its name: write NAME:SECRET")

// isNameOnly reports whether a secret is what "ops:$SECRET" becomes if the variable is unset.
func isNameOnly(secret string) bool {
	_, key, isNamed := strings.Cut(secret, ":")
	return isNamed && textfile.Trim(key) == ""
}

func oneOfSecrets(secrets []string) (Check, error) {
	if len(secrets) == 0 || slices.Contains(secrets, "") {
		return nil, errors.New("auth: the secret is empty")
	}
	hashes := make([][sha256.Size]byte, len(secrets))
	for i, s := range secrets {
		hashes[i] = sha256.Sum256([]byte(s))
	}
	return func(ctx context.Context, handshake any) error {
		given, ok := field(handshake, "secret")
		// Comparing hashes takes constant time, and hides even the secret's length.
		hash, known := sha256.Sum256([]byte(given)), 0
		for _, h := range hashes {
			known |= subtle.ConstantTimeCompare(hash[:], h[:])
		}
		switch {
		case !ok:
			return denied("no secret")
		case known != 1:
			return denied("wrong secret")
		}
		if name := SecretName(given); name != "" {
			core.SetPrincipal(ctx, name)
		}
		return nil
	}, nil
}

// SecretName returns the name in front of a secret, or in a token, or "" if there is none.
func SecretName(secret string) string {
	name, _, named := strings.Cut(strings.TrimPrefix(secret, tokenVersion+":"), ":")
	if !named {
		return ""
	}
	return textfile.Trim(name)
}

// Certificate accepts mTLS clients whose certificate has one of the names: a DNS name, an e-mail
// address, a URI, or its common name if it has none of these.  The name becomes the client's
// principal.  The daemon's TLS configuration decides which CAs are trusted; if it asks for no
// client certificate, nobody passes.
func Certificate(names ...string) Check {
	names = slices.Clone(names)
	return func(ctx context.Context, _ any) error {
		cert := core.CallInfoFrom(ctx).PeerCertificate()
		if cert == nil {
			return denied("no certificate")
		}
		given := slices.Concat(cert.DNSNames, cert.EmailAddresses)
		for _, u := range cert.URIs {
			given = append(given, u.String())
		}
		if len(given) == 0 {
			given = append(given, cert.Subject.CommonName)
		}
		i := slices.IndexFunc(given, func(name string) bool { return name != "" && slices.Contains(names, name) })
		if i < 0 {
			return denied("certificate of %q", given)
		}
		core.SetPrincipal(ctx, given[i])
		return nil
	}
}

// NameOf returns the subject of a certificate: its common name, or else the first of its
// alternative names.  It is empty for nil.
func NameOf(cert *x509.Certificate) string {
	if cert == nil {
		return ""
	}
	names := slices.Concat([]string{cert.Subject.CommonName}, cert.DNSNames, cert.EmailAddresses)
	for _, u := range cert.URIs {
		names = append(names, u.String())
	}
	return cmp.Or(names...)
}

// Named accepts everybody.  It makes the name of the client's certificate its principal ([NameOf]),
// unless an earlier check has set one.
func Named(ctx context.Context, _ any) error {
	if principalOf(ctx) == "" {
		core.SetPrincipal(ctx, NameOf(core.CallInfoFrom(ctx).PeerCertificate()))
	}
	return nil
}

// field returns the named text of a dict handshake, or the handshake itself if it is a text.
func field(handshake any, name string) (string, bool) {
	if dict, ok := handshake.(map[string]any); ok {
		return text(dict[name])
	}
	return text(handshake)
}

func text(v any) (string, bool) {
	switch v := v.(type) {
	case string:
		return v, true
	case []byte:
		return string(v), true
	}
	return "", false
}
