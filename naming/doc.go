// Package naming is the client of the name server: names, object groups, leases, locks and watches.
//
// [Locate] finds a name server as Pyro5's locate_ns does, and [NewClient] takes the addresses of the
// nodes.  Both return a [Client], which fails over between the nodes.  Each write carries an
// idempotency key, so a retry never applies it twice.  [Serve] runs a daemon and registers its
// objects in one call.
//
// A Client has the methods of its two embedded parts as well: [Coordinator] has leases, locks and
// transactions, and [Operator] administers the cluster.  It also works with a stock Pyro5 name
// server, for the features that it has.
//
// The server side is package [nameserver].  Its names remain here as deprecated aliases.
package naming
