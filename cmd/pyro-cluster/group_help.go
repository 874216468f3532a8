package main

// These are the help texts of the command groups whose packages have exported earlier versions.  The
// values of released constants must not change.

const agentHelp = `agent sends programs to other machines.  These programs, called agents, do their work there and then move on by themselves, taking their
results with them.

An agent is a WebAssembly module.  It cannot access anything on its host except the objects that its signer allows it to call.  If a host
crashes, the agent resumes on another host from its last saved state.  See docs/agents.md.`

const aclHelp = `acl manages the access control list (ACL), which determines who may look up, register and remove names, call methods, publish, subscribe,
hold locks, and administer the cluster.

The cluster stores the rules, and they apply on all nodes.  If there are no rules, everybody may do everything, except that only programs running
on a node's own machine may administer the cluster.  See docs/rights.md for examples.`

const tlsHelp = `tls creates the certificates of a cluster.  DIR holds the CA that signs them.  Anyone who has the CA's key, ca.key, can issue a certificate
for any identity.  So keep DIR on a machine that is not a server, and copy only what each machine needs: ca.pem, and its own certificate and key.

Programs reload these files when they change, without a restart.  See docs/security.md for the flags and settings that take the files.`

const eventsHelp = `events publishes events to topics, and prints the events that others publish.  Every node runs an event server, and an event published on one
node reaches the subscribers on all nodes.

By default, an event is delivered at most once, and only to clients that are subscribed at that moment.  "events create" makes a topic durable.
A quorum of the nodes then has each event on disk before "pub" returns, and the event is delivered to each durable (named) subscription until it
is acknowledged.  See docs/events.md.`
