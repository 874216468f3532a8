// Package nodehook gives the program what it needs from public packages and they do not export, since
// an exported name stays for good.  Each of those packages sets its variables when it is initialized.
package nodehook

import (
	"context"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/jobview"
	"github.com/pyro-cluster/pyro-cluster/internal/memberstats"
)

// CutOff returns how many requests the Shutdown of a *gateway.Gateway has cut off.
var CutOff func(gateway any) int

// ReportMissing makes a *nameserver.Server that does not serve yet call missed when a client asks for a
// name that does not exist.  isPoll says that the client was waiting for a change of a group.  missed
// must not block.
var ReportMissing func(server any, missed func(name string, isPoll bool))

// ReportCertificates makes a *nameserver.Prober that does not run yet call saw with the expiry of each
// certificate that a server shows to a probe.
var ReportCertificates func(prober any, saw func(server python.URI, expires time.Time))

// FirstAttempts returns, in order, the offsets of the events of a subscription that the workers of a
// *broker.Broker are handling for the first time.  It returns nil on a follower, and does no I/O.
var FirstAttempts func(broker any, topic, subscription string) []uint64

// ConsumerGroup describes a consumer group of a *broker.Broker, with the permissions of the caller of ctx.
var ConsumerGroup func(ctx context.Context, broker any, q jobview.Query) (*jobview.Group, error)

// ReplicatedCalls counts the calls of each object since a *conductor.Service began to drive it.
var ReplicatedCalls func(service any) map[string]memberstats.Report
