package monitor

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/auth"
	"github.com/pyro-cluster/pyro-cluster/internal/node/diagnosis"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// refusals remembers why a node has refused clients.  The zero value is ready.
type refusals struct {
	mu           sync.Mutex // guards what follows
	atLimit      time.Time  // when a client last hit a limit on connections
	handshakes   streaks[refusalReason]
	publications streaks[publication]
}

type refusalReason struct {
	fault   string
	claimed string // the name in a certificate, which nobody has verified
}

func (r *refusals) addLimit() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.atLimit = time.Now()
}

func (r *refusals) addHandshake(err error) {
	reason := reasonOf(err)
	if reason.fault == "" {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.handshakes.add(reason, refusalReason{fault: reason.fault})
}

// reasonOf returns what was wrong with a client's credentials.  The fault is empty for unrelated
// errors, such as when a load balancer only opens the port.
func reasonOf(err error) refusalReason {
	if unverified, ok := errors.AsType[*tls.CertificateVerificationError](err); ok && len(unverified.UnverifiedCertificates) > 0 {
		leaf := unverified.UnverifiedCertificates[0]
		return refusalReason{certificateFault(leaf, err), fmt.Sprintf("%.64s", auth.NameOf(leaf))}
	}
	if _, ok := errors.AsType[*auth.Denied](err); ok {
		return refusalReason{fault: "access was denied"}
	}
	if header, ok := errors.AsType[tls.RecordHeaderError](err); ok && string(header.RecordHeader[:4]) == "PYRO" {
		return refusalReason{fault: "the client does not use TLS"}
	}
	// Package tls has no types for these two errors.
	if alert, ok := errors.AsType[*net.OpError](err); ok && alert.Op == "remote error" {
		return refusalReason{fault: "the client does not accept the node's certificate or its TLS settings"}
	}
	if strings.Contains(err.Error(), "client didn't provide a certificate") {
		return refusalReason{fault: "the client shows no certificate from a trusted CA"}
	}
	return refusalReason{}
}

func certificateFault(leaf *x509.Certificate, err error) string {
	if time.Now().After(leaf.NotAfter) {
		return "the client's certificate has expired"
	}
	if _, ok := errors.AsType[x509.UnknownAuthorityError](err); ok {
		return "the client's certificate is from an unknown CA"
	}
	return "the client's certificate is not valid"
}

// conditions returns the present refusals of the named node.
func (r *refusals) conditions(node string) (all []naming.Condition) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.atLimit) < refusalMemory {
		all = append(all, naming.Condition{
			Kind: diagnosis.ConnectionsRefused, What: node + " has refused clients within the last minute, at a limit on connections",
			Do: `Find who holds them with "pyro-cluster top --clients", or raise --max-connections, --max-connections-per-client and the limit of open files`,
		})
	}
	byText := func(a, b refusalReason) int {
		return cmp.Or(cmp.Compare(a.fault, b.fault), cmp.Compare(a.claimed, b.claimed))
	}
	for reason, e := range r.handshakes.lasting(byText) {
		what := fmt.Sprintf("%s has refused %d handshakes in %.0f s, because %s", node, e.count, e.last.Sub(e.first).Seconds(), reason.fault)
		if reason.claimed != "" {
			what += fmt.Sprintf(".  It claims the name %q", reason.claimed)
		}
		all = append(all, naming.Condition{
			Kind: diagnosis.HandshakesRefused, Object: allNames, Warning: true, What: what,
			Do: `Correct the client's credentials, or stop it.  The node's log has its address under "client refused"`,
		})
	}
	return append(all, r.deniedPublicationsLocked(node)...)
}
