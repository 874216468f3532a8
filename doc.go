// Package pyrocluster is the entrance to the Go API of pyro-cluster, which provides RPC with service
// discovery, failover, replicated state and jobs.  Its servers and clients work with those in Python.
// This package has no code.  A program imports some of the following ones.
//
// To serve and call objects:
//
//   - [github.com/pyro-cluster/pyro-cluster/naming] is the place to start.  It serves objects under
//     names, finds them, and has leases and locks.
//   - [github.com/pyro-cluster/pyro-cluster/failover] has the proxy that balances calls over a group of
//     servers, and retries them where that is safe.
//   - [github.com/pyro-cluster/pyro-cluster/core/expose] declares which methods are read-only or idempotent.
//   - [github.com/pyro-cluster/pyro-cluster/core/python] has Python's values and exceptions.
//   - [github.com/pyro-cluster/pyro-cluster/core] has the options and errors of calls, and the daemon
//     and proxy that work without a cluster.
//
// To keep state and run jobs:
//
//   - [github.com/pyro-cluster/pyro-cluster/replica] replicates an object with its state.
//   - [github.com/pyro-cluster/pyro-cluster/events] has topics, subscriptions and consumer groups.
//
// To test a program and run it in production:
//
//   - [github.com/pyro-cluster/pyro-cluster/server/servertest] runs a real cluster in a test.
//   - [github.com/pyro-cluster/pyro-cluster/core/certs] and [github.com/pyro-cluster/pyro-cluster/acl]
//     add TLS and access control.
//   - [github.com/pyro-cluster/pyro-cluster/metrics] and [github.com/pyro-cluster/pyro-cluster/tracing]
//     add Prometheus and OpenTelemetry.
//
// The packages cluster, cluster/backups, fsm, naming/nameserver, events/broker, core/pipeline and
// loadtest are parts of the product, whose API may change in any release.  The manual begins with a
// server in docs/objects.md, and with a client in docs/go-clients.md.
package pyrocluster
