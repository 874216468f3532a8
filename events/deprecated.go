package events

import (
	"github.com/pyro-cluster/pyro-cluster/events/broker"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// Broker is [broker.Broker].
//
// Deprecated: Use [broker.Broker].
type Broker = broker.Broker

// BrokerOptions is [broker.Options].
//
// Deprecated: Use [broker.Options].
type BrokerOptions = broker.Options

// NewBroker is [broker.New].
//
// Deprecated: Use [broker.New].
func NewBroker(opts BrokerOptions) *Broker { return broker.New(opts) }

// Cluster is [broker.Cluster].
//
// Deprecated: Use [broker.Cluster].
type Cluster = broker.Cluster

// Guard is [broker.Guard].
//
// Deprecated: Use [broker.Guard].
type Guard = broker.Guard

// Standalone is [broker.Standalone].
//
// Deprecated: Use [broker.Standalone].
type Standalone = broker.Standalone

// NewStandalone is [broker.NewStandalone].
//
// Deprecated: Use [broker.NewStandalone].
func NewStandalone(changes func([]fsm.Change)) *Standalone { return broker.NewStandalone(changes) }

// Stats is [broker.Stats].
//
// Deprecated: Use [broker.Stats].
type Stats = broker.Stats

// DropReasons is [broker.DropReasons].
//
// Deprecated: Use [broker.DropReasons].
var DropReasons = broker.DropReasons

// BusID is [broker.BusID].
//
// Deprecated: Use [broker.BusID].
const BusID = broker.BusID
