// Package acl implements access control lists: who may do what in a cluster.
//
// Rules are written in YAML:
//
//	rules:
//	  - who: [joe, "desk-*"]
//	    may: [lookup, "call:bank.deposit", "subscribe:prices.*"]
//	  - who: anyone
//	    may: lookup:public.*
//	    may not: call:bank.close
//
// [Parse] reads them, and [Rules.Decide] evaluates them.  A cluster stores its ACL in the
// replicated state, and each node has a [Guard] that enforces it for the callers of its services.
// The servers of naming.Serve enforce the same ACL by themselves, and other daemons with [Follow].
//
// # Who
//
// A caller is identified by the common name of its certificate, or by the name of the secret or
// token that it presented ([Caller]).  In "who" a star matches any text, "anyone" matches all
// callers, anonymous ones included, and "local" matches programs on the node's own machine
// ([Caller.IsLocal]).
//
// # What
//
// A permission is an action, optionally followed by a colon and a resource.  Without a resource it
// applies to all.  A star matches any text.
//
//	lookup:NAME       find a name, its members and its history; names that a caller may not look up
//	                  are left out of lists
//	register:NAME     register a name, join a group, set tags, leave a group; create a durable topic
//	remove:NAME       remove a name, a group or a durable topic
//	call:NAME.METHOD  call a method; call:NAME.* is for all methods.  An attribute is a method of its name
//	                  at the server, and __getattr__ or __setattr__ at a node that forwards calls
//	publish:TOPIC     publish events
//	subscribe:TOPIC   receive events
//	lock:NAME         hold a lock, and see who holds it
//	admin             transfer leadership, remove nodes, change these rules
//	all               everything
//
// register:NAME implies what else a replica of NAME needs: lookup:NAME, and publish and subscribe
// for the two topics that store a replicated Go object of that name.  It also allows creating those
// topics as replicas do, and purging what they no longer need, but not removing them.
//
// In those topics "^" precedes each capital letter of NAME, as in replica.^bank for Bank.  If NAME ends
// with ".snapshots", its first topic counts as that of the shorter name, so its replicas need register,
// publish, subscribe and remove for that topic.
//
// Register for both NAME and NAME.members implies the lock NAME.members, under which sidecars take turns at
// joining.  For the locks of a handover in an active/standby group, register for the group is enough.  Asking a
// member's Pyro.Daemon about its objects through the router needs lookup for all names.
//
// Deny rules ("may not") take precedence over allow rules ("may") and over what those imply.  What no
// rule allows is denied.
package acl
