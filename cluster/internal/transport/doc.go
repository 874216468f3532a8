// Package transport is the port between nodes: its handshake, mTLS, frames and requests.
//
// A node has one [Port].  Each connection begins with a [Hello] and a [Reply], which the node's
// [Handler] checks, and then carries either raft's messages or requests.  A [Pool] sends requests
// over multiplexed [Link] connections, and a [Server] answers them.  Package cluster defines what the
// requests mean.
//
// All listening, dialing and resolving of a node goes through [Network].
package transport
