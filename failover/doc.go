// Package failover provides client-side load balancing and failover for object groups: several
// replicas of one object, on several machines.  A [Proxy] holds the endpoints of all members, picks
// one for each call, and fails over to another one if the method's contract allows a retry.
//
// A failed attempt has one of three outcomes (CORBA 3.0, 23.2.6: completed no, maybe, yes), see
// [core.OutcomeOf].  A call that was not executed (nothing was written, or the server refused it or
// is draining) is always retried on another member.  A call with an unknown outcome (written, but
// no reply) is retried only if the server or the caller's options declare the method idempotent or
// read-only.  A retry may run after the calls of other clients, so a method that sets something is
// idempotent only if there is a single writer (see [expose.Contract]).  For an [expose.Once] method
// the server has a reply cache: the proxy queries the outcome, and retries only if the method did
// not run ([core.Proxy.Resolve]).  Any other failure is returned as a [CallError] with its outcome.
//
// A method can send its call to another member with [core.Unavailable], and a caller can ask for that
// after certain exceptions with [Options].RetryOn.  Such a call asks at most five members, once each.
//
// The package also takes the place of Pyro5's MAX_RETRIES; Static(uri) is a group of one.  Pyro5
// retries any method call that broke or timed out, so that it may run twice, but no refused
// connection, attribute or batch.  This package retries everything that certainly did not run, and
// otherwise only what may run twice: methods by contract, reads of attributes, and batches of such
// methods ([Proxy.Batch]).  Retries are bounded by time ([Options].CallTimeout or the context), not
// by count.  A [core.Proxy] alone never retries.
//
// A request during which three connections have broken may be crashing the servers.  Its further
// retries back off exponentially, beginning with half a second.
//
// Slow is not dead: if a member takes unusually long and the call may be retried, a second member
// is called while the first attempt stays open, and the first reply wins ([Options].NoHedging).  The
// deadline of a call comes from the caller and from the method's contract, see [expose.Contract].
//
// The members come from a [Resolver]; the client of package naming is one, [Static] another.
package failover
