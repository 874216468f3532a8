// Package events is the client of the event service: programs publish events to topics, others
// subscribe to topics, and neither knows of the other. docs/guide/events.md describes the same
// service for Python programs. The server is package [broker].
//
// A [Client] is given the addresses of several nodes, and fails over between them:
//
//	c, err := events.NewClient([]string{"n1", "n2", "n3"}, events.ClientOptions{})
//	...
//	defer c.Close()
//	sub, err := c.Subscribe(ctx, events.SubscribeOptions{Topics: []string{"prices.>"}})
//	...
//	err = c.Publish(ctx, "prices.eur", 1.08)
//	...
//	e, err := sub.Next(ctx)
//
// Package [topic] has the rules for topic names and wildcards.
//
// # Live events: at most once
//
// By default a topic stores nothing. [Client.Publish] sends an event to the programs that subscribe
// at that time, and each gets it at most once, in the order in which its publisher published. Every
// [Subscription] has a bounded queue at its node, with a [Policy] for a slow consumer. A
// [LostError] tells the subscriber where events are missing.
//
// # Durable topics: at least once
//
// [Client.CreateTopic] makes a topic durable. Its events are committed to the replicated log, so a
// quorum of nodes has each on disk before Publish or [Client.Append] returns. They are kept until
// the retention limits of [TopicOptions] drop them. Each has an offset, [Event.Number], that counts
// from 1.
//
// [Client.Read] and [Client.Replay] read from any offset, and keep no state in the cluster.
// [Client.SubscribeDurable] joins a consumer group: its subscribers share the events, and each event
// is redelivered until one of them acknowledges it or it moves to a dead-letter topic. A subscriber
// keeps a long job with [DurableSubscription.Extend], and gives a failed one back with
// [DurableSubscription.Retry].
//
// # How attempts are counted
//
// When the program gets a job, the subscriber sends a receipt with its next request to the leader,
// and the attempt counts from then on. If the job crashes the program before that, the next
// subscriber must send the receipt first. So such a job gets only one uncounted attempt.
//
// A subscriber may lose contact just before an extension is due. So it asks the leader to wait a
// little longer than its acknowledgement timeout. A first attempt that succeeds within a second costs
// only one write to the log, its acknowledgement. Each failed attempt costs another.
package events
