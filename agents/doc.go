// Package agents hosts mobile agents: programs that are sent to a host, do their work there, and
// move on to the next one with their results.
//
// An agent is a WebAssembly module with a state.  It restarts at each host, with the state that it
// carries, because the stack of a running module cannot be moved ("weak mobility"; Fuggetta, Picco
// and Vigna, Understanding Code Mobility, 1998).  One such run is a visit.  Package agents/agent is
// the library for writing agents in Go.
//
// A [Host] is an object that a [core.Daemon] serves, alongside others if you like:
//
//	host, err := agents.NewHost("site.a", names, topics, agents.Options{Signers: signers})
//	uri, err := daemon.Register("site.a", host.Object(), expose.Options{})
//	go daemon.Serve(ctx)
//	err = host.Run(ctx, uri) // until ctx ends
//
// Agents then run in this process, and compete with your other objects for the CPU.  With
// [Options].Runner they run in a separate process at a low priority, as "pyro-cluster agent host"
// does.
//
// # Where an agent is
//
// The name server has an entry for each agent, agent.ID, with its host, its state and the number of
// saved states (record).  Every update is a compare-and-swap on the entry's revision, so only one
// host can make it: the one that wrote the entry, or that it names.  The revision at which a host
// got the agent is its fencing token.
//
// A hop is one such update.  A host learns of arriving agents by watching the entries that name it.
// An agent starts in no other way.  Each hop is also an entry in the history of names, so with many
// agents that history reaches less far back.
//
// A host holds its name under a lease.  When the lease expires, the name is removed and the other
// hosts see that.  They divide its agents among themselves, and restart each from its last saved
// state.  That update is conditional on the old host's name being absent.  A host checks its lease
// before each call that an agent makes.  If it has lost the lease, it aborts all visits and starts
// over.
//
// # Repeated calls
//
// A restarted agent repeats the calls that it has made since its state was saved.  So its calls
// carry deterministic idempotency keys ([failover.Number]), derived from the agent, the object, the
// method, the number of saved states, and the count of such calls since.  Objects that deduplicate
// run each call once, and refuse calls of earlier steps.  An agent whose sender has chosen its id
// begins above the steps of all earlier agents ([record].FirstStep).
//
// # Rejected designs
//
//   - State only in the entries: the name server retains the last 50,000 changes, with their
//     entries. So a state above 1 KiB goes to a durable topic, and the entry points to it. Most
//     agents change little of a large state at each host, so only a patch is stored
//     ([Host.storeState]).
//   - Messages between hosts: with the entries as the only channel, there is no moment at which an
//     agent is at two hosts or at none.
package agents
