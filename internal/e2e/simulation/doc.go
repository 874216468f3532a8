// Package simulation runs whole clusters and their clients in simulated time, under random faults.
//
//	make simulate DURATION=10m SEED=n   schedules from seed n on, until one fails
//	make simulate-bugs                  shows that it finds the bugs in testdata/bugs
//
// A schedule is one bubble of testing/synctest.  Its nodes are those of package server, whose network
// (simnet), disks (simdisk) and wall clocks come through package host.  Clients and checkers are those
// of package workload.
//
// The seed chooses the size of the cluster, its profile, log stores and snapshot thresholds, and a
// subset of the workloads and of the faults (swarm testing).  It repeats all of that and the sequence
// of faults, but not the interleaving of goroutines or raft's random timeouts.  So a failure may take
// several runs to show again: this command stays with one seed.
//
//	bin/simulation -simulate.seed 1234 -simulate.repeat -simulate.duration 5m
//
// A schedule begins with planned changes, during which no call in primary mode may start twice.
// Replicated objects have slow methods, and their callers short deadlines.
//
// Several rounds follow.  Each is a burst of overlapping faults, and then liveness checks:
// every client must succeed again while one node stays faulty, and every node must become ready once
// that has ended too.  In half of the schedules, the leader of a bare quorum then gets a full or hung
// disk, and must acknowledge nothing; TestLeadersDisk runs only that step.
//
// The safety checks come last.  A node that stops without a cause, a panic, and a
// goroutine that outlives its node are failures as well.  A failure keeps the clients' histories, and
// one log of all nodes and faults.
//
// After each schedule, "make simulate" runs a change of the cluster with the same seed: one of the
// manual's procedures, while a member is absent or frozen.  It must finish if a quorum remains, and
// otherwise wait or be refused.  Afterwards nobody may dial a removed node, and every quorum of the
// voters must elect a leader.  TestChanges runs only these, and takes the same flags.
//
// Five further tests use the same nodes without random faults.  TestOutages crosses kinds and lengths of
// outages with all kinds of Go programs and jobs, and TestHandover changes the member that is active in a group.
// TestGrowth counts what each program costs in a small fleet and in one of ten times the size.
// TestGrayFailures counts how often clients wait for a node that is half alive.  TestLiveness crosses each
// component that watches a server with each way in which a connection can fail.
//
// # Limits
//
// Package chaos covers what cannot be simulated: a paused process, a power cut within a transaction
// of bbolt or within raft's snapshot store, the kernel's sockets, and Python.
//
// Connections from nodes to the members of replicated objects break, but never deliver late: a stock
// server cannot refuse the late request of a deposed leader (docs/pyro/services.md).
//
// A goroutine that waits for a [sync.Mutex] stops simulated time.  A lock that is held across I/O
// must therefore be one of package chanlock.  The simulation prints all stacks when time stands still.
package simulation
