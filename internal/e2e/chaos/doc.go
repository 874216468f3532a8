// Package chaos holds tests that kill, stop and pause real processes while clients work, and evaluate
// what the clients saw:
//
//	go test -v -run TestLeaderKilled  ./internal/e2e/chaos
//	go test -v -run TestReplicaKilled ./internal/e2e/chaos
//	go test -v -run TestEvents        ./internal/e2e/chaos
//	go test -v -run TestDurable       ./internal/e2e/chaos
//
// print, besides evaluating, how long clients had to wait.
//
//	make chaos DURATION=30m
//
// makes one cluster after the other, each with a seed of its own, and strikes it with faults of all
// kinds in random order until a promise breaks: those of processes, members and connections (kinds).
// It prints the seed, keeps what the clients saw in bin/chaos, and ends with the number of faults of
// each kind.  SEED=n begins with the same faults again, and -chaos.kinds selects some by name.  A new
// kind of fault is a line in one of the lists.
//
// The seed also chooses the log stores of the nodes (chooseStores), and -chaos.store overrides it.
//
// The clients and checkers are in package workload.  Delays, slow disks and faults of snapshots are
// left to package simulation, which tries far more of them.
//
//	go test -v -timeout 0 -run TestReplicas ./internal/e2e/chaos -chaos.duration 30m
//
// does the same for a replicated object, whose replicas are struck as well.
//
//	make test-million
//
// has a node load a million names, and list them after it was killed, in bounded memory.
//
//	make test-upgrade
//
// builds the last program of the previous format from the history of git, and updates three of its
// nodes one after the other while a client writes.
//
// With -chaos.machines, as "make chaos" has it, each node has a machine and a disk of its own (see
// packages machines and powercut).  Then there are two more lists of kinds: partitions of the
// network (partitions), and cuts of the power (powerCuts), which TestPowerCut repeats.
package chaos
