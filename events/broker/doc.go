// Package broker is the server of the event service, the Pyro object "Pyro.EventService" (Pyro3
// manual, chapter 6). Programs that publish or subscribe use package events instead.
//
// Every node of a cluster runs one [Broker]. A program can also run its own, in memory:
//
//	b := broker.New(broker.Options{})
//	go b.Run(ctx, broker.NewStandalone(b.Changes))
//	uri, err := daemon.Register(broker.ObjectID, b.Servant(), expose.Options{})
//
// The broker sees its node through a [Cluster], and asks a [Guard] for permissions.
//
// # Subscribers
//
// A callback is any Pyro object with a method event, as stock Python programs have. Its subscription
// is part of the replicated state: one node owns it and delivers, and another takes over when that
// node fails (live_fence.go, live_handover.go).
//
// A stream belongs to a client that long-polls for events, and that opens a new stream at another
// node when its node fails.
//
// # Live events
//
// The node that receives an event forwards it to the nodes that have subscribers for it, without
// writing it to the log:
//
//	publish ─► router ─► stream ─► queue ─► read_stream of a client
//	              │────► callback ─► queue ─► worker, which calls the object
//	              └────► peer ─► outbox ─► link ─► router of another node
//
// Delivery is at most once, and in order for each publisher. An event carries the id of its
// publisher and a sequence number. A receiver drops an event whose sequence number is not higher than
// the last one from that publisher, so retries and failovers cause neither duplicates nor reordering.
// The node where an event enters decides, once, which node delivers it to a callback: two nodes that
// both believe that they own the callback never deliver the same event.
//
// Events of one call that differ only in their messages and sequence numbers stay together as a run.
// It is encoded once, and all queues share it.
//
// # Durable events
//
// Events of durable topics go through the replicated log:
//
//	publish, append ─► log ─► files of all nodes ─► feed ─► router
//	                                   │────► read_events of a client
//	                                   └────► cursor, at the leader ─► next_events of a client
//	                                                        └────► pushConsumer, which calls the object
//
// Only the leader knows which subscriber of a durable subscription holds which event.
// Acknowledgements are in the replicated state, so the next leader redelivers only what is
// unacknowledged. So are the times of events that are delayed, retried or requeued, which take no
// room at the leader until they are due.
//
// It is a part of the product, and its API may change in any release.
package broker
