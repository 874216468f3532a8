// Package wire implements the messages of Pyro's protocol and the connections that carry them.
//
// frame.go encodes and decodes protocol 502 (Pyro5) with pure functions over bytes, and packed.go
// our packed messages. pyro4.go translates protocol 48 (Pyro4).  [Conn] reads and writes messages
// on a socket, through a [Buffer].
//
// A message is valid until the next read.  Memory grows with the bytes that arrive, not with the
// length that a header claims.
package wire
