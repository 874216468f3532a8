// Package pyrocluster is the entrance to the Go API of pyro-cluster, which provides RPC with service
// discovery, failover, replicated state and jobs.  Its servers and clients work with those in Python.
//
//	import pc "github.com/pyro-cluster/pyro-cluster"
//
// A server calls [Serve]:
//
//	err := pc.Serve(ctx, "bank", &Bank{Accounts: map[string]int{}}, pc.Options{Replicated: true})
//
// A client calls [Connect]:
//
//	cluster, err := pc.Connect(ctx, pc.ConnectOptions{})
//	...
//	defer cluster.Close()
//	var balance int
//	err = cluster.Proxy("bank").Call(ctx, "deposit", &balance, "ann", 10)
//
// # Settings
//
// Both read the same settings as the command line and the Python package, so a program runs unchanged on a laptop
// and in a secured cluster.  The nodes are those of PCLUSTER_NS, or else of a context (docs/reference/cli.md), or else
// localhost:9090.  PCLUSTER_TLS_CA, PCLUSTER_TLS_CERT, PCLUSTER_TLS_KEY and PCLUSTER_SECRET_FILE name the
// credentials, which are read again when their files change.  A misspelling of one of those is an error.
// PCLUSTER_TIMEOUT replaces the default timeout of 10 s.  [Serve] lists the variables of a server.
//
// # Other packages
//
// Most programs need at most one more import:
//
//   - [github.com/pyro-cluster/pyro-cluster/core/python] has Python's values and exceptions.
//
// These packages have the types that [Cluster] and [Options] lead to:
//
//   - [github.com/pyro-cluster/pyro-cluster/failover] has the proxy that balances calls over a group of
//     servers, and retries them where that is safe.
//   - [github.com/pyro-cluster/pyro-cluster/naming] has names, groups, leases and locks.
//   - [github.com/pyro-cluster/pyro-cluster/events] has topics, subscriptions and consumer groups.
//   - [github.com/pyro-cluster/pyro-cluster/replica] replicates an object with its state.
//   - [github.com/pyro-cluster/pyro-cluster/core/expose] says how an object appears to callers.
//   - [github.com/pyro-cluster/pyro-cluster/core] has the options and errors of calls, and the daemon
//     and proxy that work without a cluster.
//
// These are for tests, and for programs that assemble a server themselves:
//
//   - [github.com/pyro-cluster/pyro-cluster/server/servertest] runs a real cluster in a test.
//   - [github.com/pyro-cluster/pyro-cluster/core/certs] and [github.com/pyro-cluster/pyro-cluster/acl]
//     add TLS and access control.
//   - [github.com/pyro-cluster/pyro-cluster/metrics] and [github.com/pyro-cluster/pyro-cluster/tracing]
//     add Prometheus and OpenTelemetry.
//
// The packages cluster, cluster/backups, fsm, naming/nameserver, events/broker, core/pipeline and
// loadtest are parts of the product, whose API may change in any release.  The manual for Go begins
// in docs/go/calls.md.
package pyrocluster
