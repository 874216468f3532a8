// Package agents hosts mobile agents: programs that are sent to a host, do their work there, and
// move on to the next one with what they have found out.
//
// An agent is a WebAssembly module with a state.  It begins anew at each host, with the state that
// it took along: the stack of a running module cannot be moved ("weak mobility"; Fuggetta, Picco
// and Vigna, Understanding Code Mobility, 1998).  Package agents/agent is for those who write
// agents in Go.
//
// A [Host] is an object that a [core.Daemon] serves, beside others if you like:
//
//	host, err := agents.NewHost("site.a", names, topics, agents.Options{Signers: signers})
//	uri, err := daemon.Register("site.a", host.Object(), expose.Options{})
//	go daemon.Serve(ctx)
//	err = host.Run(ctx, uri) // until ctx ends
//
// Agents run in this process then, where one that computes takes the processors from your other
// objects.  With [Options].Runner they run in a process of their own, which leaves the processors
// to others.  "pyro-cluster agent host" does that.
//
// # Where an agent is
//
// The name server has an entry for each agent, agent.ID, with its host, its state and how often
// that was saved (record).  Whoever changes it says which revision it knows, so only one host can:
// the one that wrote it, or that it was written for.  The revision from which on a host has an
// agent is its fence.
//
// A hop is one such change.  A host learns of agents that come by watching the entries that name
// it.  There is no other way for an agent to begin to run.
//
// The name of a host is kept by a lease.  When the lease ends the name goes, and the other hosts
// see that.  They divide its agents among themselves, and each begins again with the state that was
// saved last.  The change is made on condition that the name of the old host is gone.  A host looks
// at its lease before each call of an agent.  One that has lost it ends all visits, and begins anew
// as if it had just been started.
//
// # Calls that are made again
//
// An agent that begins again repeats the calls that it has made since its state was saved.  So its
// calls have numbers ([failover.Number]) that are the same then: made of the agent, the object, the
// method, the count of saved states, and how many such calls there were since.  Objects that know
// calls by their number run each once, and refuse those that an agent has left behind.
//
// # What was decided against
//
//   - State in the entries alone: the name server remembers the last 50,000 changes, with the
//     entries.  So more than 1 KiB goes to a durable topic, and the entry says where.  Most agents
//     change little of a large state at each host, and only that is stored again
//     ([Host.storeState]).
//   - Messages between hosts: with the entries as the only way, there is no moment in which an
//     agent is at two hosts or at none.
package agents
