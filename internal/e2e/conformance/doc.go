// Package conformance checks what every call can rely on: rules × kinds of server × kinds of client,
// with nodes and servers as real processes.
//
//	make test-conformance
//	make test-conformance CONFORMANCE='-v -run /rule1/slow_write/go-active/gateway'
//	make test-conformance CONFORMANCE=-conformance.mtls
//	make test-stopping
//	make test-multiplex
//	make test-gray
//	make test-events EVENTS='-v -run TestEvents/restored'
//
// The rules are sections of docs/guarantees.md:
//
//  1. Slow is not dead.
//  2. Overload is shed.
//  3. A planned change is not a crash.
//  4. An upgrade keeps acknowledged state.
//  5. A bad call fails alone.
//  6. Calls do not share an identity.
//  7. Timeouts hold.
//  8. Configured guards are enforced.
//  9. Values arrive intact.
//  10. When callers suffer, the status says so.
//
// A row is a situation, written once, that names its rule and the kinds to which it applies.  It gets
// a testbed: servers of one kind under a name of their own, and one client of each kind.  Testbeds mostly
// wait, so they run side by side, on one shared cluster unless they disturb the nodes.
//
// The servers run the test service, which exists in Go (service) and in Python (testdata/service.py).
// It records each execution in a journal outside its state, so a row can compare what a client was
// told, what ran, and what the object kept.
//
// Events have a table of their own, in events_test.go: situations × kinds of event client.  All kinds
// share the cluster of a situation.  Each has a cell there, which is a topic with the client at one end,
// the test at the other, and a ledger of what was published and what arrived.
package conformance
