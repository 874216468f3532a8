package topics

// Long is the help as it was released.
//
// Deprecated: The command has a newer text, which is not exported.
const Long = `events publishes events to topics and shows those that others publish.  Each node has an event server; what is published at one is heard at all.

An event is delivered at most once, to those who subscribe at that time, unless its topic was created: then a majority of the nodes has it on disk
before "pub" returns, and subscriptions with a name get it until they have acknowledged it.  See docs/events.md.`

// Help is the help as it was in release 0.9.
//
// Deprecated: The command has a newer text, which is not exported.
const Help = `events publishes events to topics and shows those that others publish.  Each node has an event server; what is published at one is heard at all.

An event is delivered at most once, to those who subscribe at that time, unless its topic was created: then a quorum of the nodes has it on disk
before "pub" returns, and subscriptions with a name get it until they have acknowledged it.  See docs/events.md.`
