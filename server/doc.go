// Package server runs a complete pyro-cluster node inside a Go program: the replicated name server,
// the event broker, the call router, the HTTP gateway, the web UI and the metrics.  It is what
// "pyro-cluster server" runs, so embedded and standalone nodes can form one cluster.
//
// [New] checks a [Config] and binds the ports for clients.  [Node.Run] serves until its context
// ends, and then shuts down gracefully.  [Node.Ready] waits until the node can answer requests.
// Clients use packages naming, events and failover, or stock Pyro, with [Node.Addr].
//
// Any number of nodes can run in one process.  Each has its own metrics registry and logger, and none
// touches signals, the garbage collector or other process-wide settings.
//
// For a cluster in a test, use package servertest.
//
// # Startup and shutdown
//
// A node starts its HTTP port, then Raft, then the port for clients, then its background work.  So it
// answers liveness probes while it replays a long log, and clients that arrive before there is a
// leader are told to try another node.
//
// In a graceful shutdown the node first reports that it is not ready.  A leader then finishes the calls
// of replicated objects, and transfers leadership.  Then the node redirects subscribers and waiting
// calls, and drains the calls in progress for up to 20 s.  These steps take at most 25 s together.
package server
