package events

import (
	"github.com/pyro-cluster/pyro-cluster/events/broker"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// Broker is the event server of one node.
//
// Deprecated: Use [broker.Broker].
type Broker = broker.Broker

// BrokerOptions configure a broker.
//
// Deprecated: Use [broker.Options].
type BrokerOptions = broker.Options

// NewBroker returns a broker.
//
// Deprecated: Use [broker.New].
func NewBroker(opts BrokerOptions) *Broker { return broker.New(opts) }

// Cluster is what a broker needs from its node.
//
// Deprecated: Use [broker.Cluster].
type Cluster = broker.Cluster

// Guard authorizes operations on topics.
//
// Deprecated: Use [broker.Guard].
type Guard = broker.Guard

// Standalone is a single-node cluster in memory.
//
// Deprecated: Use [broker.Standalone].
type Standalone = broker.Standalone

// NewStandalone returns an empty Standalone.
//
// Deprecated: Use [broker.NewStandalone].
func NewStandalone(changes func([]fsm.Change)) *Standalone { return broker.NewStandalone(changes) }

// Stats holds the counters of a broker.
//
// Deprecated: Use [broker.Stats].
type Stats = broker.Stats

// DropReasons names the reasons for which a broker drops events.
//
// Deprecated: Use [broker.DropReasons].
var DropReasons = broker.DropReasons

// BusID is the object id of the message bus.
//
// Deprecated: Use [broker.BusID].
const BusID = broker.BusID
