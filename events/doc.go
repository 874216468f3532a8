// Package events is the event server: programs publish events to topics, others subscribe to
// topics, and neither knows of the other (Pyro3 manual, chapter 6). docs/events.md describes the
// same calls for Python programs.
//
// Every node of a cluster has a [Broker], which is the Pyro object "Pyro.EventService". The node
// that an event is published at sends it to the nodes that have subscribers for it, without a log
// in between. An event is delivered at most once, in the order in which its publisher published,
// and only to programs that subscribe at that time. A subscriber is told of events that it lost.
//
// A topic can be made durable ([Client.CreateTopic]). Its events go through the log of the cluster,
// so that a majority of the nodes has each on disk before its publisher hears so. [Client.Read]
// returns them at any time, and [Client.SubscribeDurable] gets each until it is acknowledged. What
// follows is about other topics, and about those who subscribe to durable ones without a name.
//
// There are two kinds of subscribers. A callback is any Pyro object with a method event, as stock
// Python programs have. Its subscription is part of the replicated state: one node delivers, and
// another takes over when that dies. A stream belongs to the [Client] of a Go program, which asks
// for the next events over a connection of its own, and subscribes at another node when its node is
// gone.
//
// Who may publish and subscribe is up to a [Guard].
//
// # How order and at-most-once are kept
//
// An event carries the id of its publisher and a number that grows with each of its events. A
// receiver drops an event whose number is not higher than the last one from the same publisher, so
// that retries and moves cause neither duplicates nor reordering. The node where an event enters
// decides, once, which node delivers it to a callback: two nodes that both believe to be
// responsible never deliver the same event.
//
// # How events pass through a node
//
//	publish ─► router ─► stream ─► queue ─► read_stream of a client
//	              │────► callback ─► queue ─► worker, which calls the object
//	              └────► peer ─► outbox ─► link ─► router of another node
//
// Events of durable topics take another way:
//
//	publish, append ─► log ─► files of all nodes ─► feed ─► router
//	                                   │────► read_events of a client
//	                                   └────► cursor, at the leader ─► next_events of a client
//	                                                        └────► courier, which calls the object
//
// The leader alone knows which subscriber has which event of a durable subscription. What was
// acknowledged is in the replicated state, so the next leader hands out nothing that was.
//
// Events of one call that differ only in their messages and numbers stay together as a run. It is
// encoded once, and all queues share it.
package events
