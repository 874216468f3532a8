// Package nameserver is Pyro's name server on a replicated store.  Its client is package naming.  To
// embed a whole node, use package server, which assembles these parts.
//
// [Server] has the whole interface of Pyro5's name server (Pyro5 docs, "Name Server"), so stock
// programs use it unchanged.  It adds object groups, leases, locks, transactions and watches.  Its
// state lives in a [Store], such as a node of package cluster, and a [Guard] enforces the ACL.
//
// A node runs these beside it:
//   - [Prober] health-checks the members of groups.
//   - [Reaper] removes members that stay dead.
//   - [Cleaner] removes names whose server is unreachable, if autoclean is on.
//   - [Respond] answers the UDP broadcasts by which Pyro's clients find a name server.
//   - [AdminServant] is the object through which operators administer the cluster.
//
// The first three work only while the node is the leader.
//
// It is a part of the product, and its API may change in any release.
package nameserver
