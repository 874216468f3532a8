package nameserver

import (
	"errors"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/errcode"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/evidence"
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

// classifyProbe classifies the error of a probe.  A server whose certificate this node rejects counts
// as silent, because clients cannot call it either.
func classifyProbe(err error) probeResult {
	switch evidence.Of(err) {
	case evidence.Answered:
		if code, _ := errcode.OfRefusal(err); code == errcode.UnknownObject {
			return probeMissing
		}
		return probeAlive // It may have no free workers, or want other credentials.
	case evidence.PortClosed:
		return probeRefused
	case evidence.Unresolved, evidence.NotTried:
		return probeInconclusive
	}
	if _, lacksCredentials := errors.AsType[*core.LocalError](err); lacksCredentials {
		return probeInconclusive
	}
	return probeNoAnswer
}
