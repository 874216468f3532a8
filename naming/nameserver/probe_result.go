package nameserver

import (
	"errors"
	"net"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/internal/protocol/errcode"
	"github.com/pyro-cluster/pyro-cluster/internal/sys/sockerr"
)

// probeResult classifies the outcome of a probe.
type probeResult int

const (
	probeAlive        probeResult = iota
	probeNoAnswer                 // a timeout, or another failure that may be transient
	probeRefused                  // nothing listens on the port
	probeMissing                  // the server is alive, but lacks the object
	probeInconclusive             // this node could not probe
)

// classifyProbe classifies the error of a probe.
func classifyProbe(err error) probeResult {
	switch {
	case err == nil:
		return probeAlive
	case sockerr.IsRefused(err):
		return probeRefused
	case isLocalError(err):
		return probeInconclusive
	}
	// Package tls marks an alert from the peer only by this text.
	if e, ok := errors.AsType[*net.OpError](err); ok && e.Op == "remote error" {
		return probeAlive // the server runs, but rejects this node's certificate
	}
	code, ok := errcode.OfRefusal(err)
	switch {
	case !ok:
		return probeNoAnswer
	case code == errcode.UnknownObject:
		return probeMissing
	}
	return probeAlive // "no free workers", or a daemon that wants another handshake
}

// isLocalError reports whether an error is this node's fault: it is out of file descriptors or
// memory, its DNS is down, or it has no usable certificate or secret.
func isLocalError(err error) bool {
	if sockerr.IsExhausted(err) {
		return true
	}
	if e, ok := errors.AsType[*net.DNSError](err); ok {
		return !e.IsNotFound
	}
	_, local := errors.AsType[*core.LocalError](err)
	return local
}
