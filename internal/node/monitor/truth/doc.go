// Package truth has a generated test that compares the status of a cluster with what callers experience.
//
// Each seed runs real nodes, servers and callers in simulated time.  It chooses a kind of service and a
// fault, which may be none, and then the number of nodes and members, the rate of calls and their
// deadlines.  The callers count their outcomes, and the status must agree with those counts before,
// during and after the fault.  A second test does the same for a consumer group and its workers.
//
// "make test-extras" runs each fault once, and "make test-long" each fault with each kind of service.  For more:
//
//	go test ./internal/node/monitor/truth -seeds 500
package truth
