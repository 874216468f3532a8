package agents

// Long is the help as it was in release 0.9.
//
// Deprecated: The command has a newer text, which is not exported.
const Long = `agent sends programs to other machines, where they do their work, and move on by themselves with what they have found out.

An agent is a WebAssembly module.  It reaches nothing of its host but the objects that its signer allows it to call.  If a host dies, the agent goes
on elsewhere with the state that it saved last.  See docs/agents.md.`
