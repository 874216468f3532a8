// Package acl says who may do what in a cluster.
//
// People write rules as YAML:
//
//	rules:
//	  - who: [joe, "desk-*"]
//	    may: [lookup, "call:bank.deposit", "subscribe:prices.*"]
//	  - who: anyone
//	    may: lookup:public.*
//	    may not: call:bank.close
//
// [Parse] reads them, and [Rules.Decide] says what they allow.  A cluster keeps its rules among its
// replicated state, and each node has a [Guard] that applies them to the callers of its services.
// Servers of objects apply the same rules with [Follow].
//
// # Who
//
// A caller is called by the common name of its certificate, or by the name of the secret or token
// that it has shown ([Caller]).  In "who" a star stands for any text, "anyone" for all callers,
// also those without a name, and "local" for programs on the node's own machine.
//
// # What
//
// A permission is an action, or an action, a colon and what it is done to.  Without the second part
// it is for everything.  A star stands for any text.
//
//	lookup:NAME        find a name, its members and its history; names that a caller may not look up
//	                   are left out of lists
//	register:NAME      register a name, join a group, set tags, leave a group; create a durable topic
//	remove:NAME        remove a name, a group or a durable topic
//	call:NAME.METHOD   call a method; call:NAME.* is for all methods.  An attribute is a method of its name
//	                   at the server, and __getattr__ or __setattr__ at a node that passes calls on
//	publish:TOPIC      publish events
//	subscribe:TOPIC    get events
//	lock:NAME          hold a lock, and see who holds it
//	admin              transfer leadership, remove nodes, change these rules
//	all                everything
//
// What a rule says under "may not" is refused, whatever other rules allow.  What no rule allows is
// refused, too.
package acl
