// Package stalls tests that calls stay right while a live server falls behind.
//
// A cell is one combination of a client, a server, a kind of call, and TCP or TLS.  Each cell has
// its own servers, and goes through these steps:
//
//  1. A client calls with each size at which a buffer changes, and many short-lived clients call.
//  2. The methods of one server block.  One client fills the server's buffers, a second one calls
//     with random sizes and timeouts, and further ones come, cancel and go.
//  3. The methods go on.  The old clients and a new one must be served.
//  4. What the clients were told is compared with what the servers ran.
//
// By default only the cells between Go programs run, with a short stall.  "make test-stalls" runs
// all cells, with a stall that outlasts the kernel's timeout for a closed receive window.
//
// A seed repeats the sizes and timeouts of the calls, but not their interleaving:
//
//	make test-stalls SEED=7 STALLS='-run /stock,go,oneway -v'
package stalls
