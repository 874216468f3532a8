//go:build linux

package main

import (
	"context"
	"syscall"

	"github.com/pyro-cluster/pyro-cluster/loadtest/bench/internal/pki"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

const (
	etcdName = "etcd"
	pyroName = "pyro-cluster"

	nodeCount = 3
	group     = "service"
	leaseTTL  = naming.DefaultTTL
)

// role is a kind of program.
type role string

const (
	server role = "server" // is a member of the group, under a lease
	client role = "client" // follows the members
	caller role = "caller" // calls the members
)

// system is one of the compared systems.
type system struct {
	newCluster func() cluster
	// programs run until they fail or their context ends.
	programs map[role]func(context.Context, *program) error
}

var systems = map[string]system{etcdName: etcdSystem, pyroName: pyroSystem}

// cluster is the nodes of a system.
type cluster interface {
	// start launches the nodes with their data in dir.  The caller calls stop, also after an error.
	start(ctx context.Context, s settings, dir string, keys pki.Dir) error
	stop()
	// leader returns the index of the leader, or an error while there is none.
	leader(ctx context.Context) (int, error)
	// members returns the ids of the members, and the current revision.
	members(ctx context.Context) (ids []string, revision uint64, err error)
	// lost returns how many of these members have left since a revision, even if they have joined again.
	lost(ctx context.Context, ids []string, revision uint64) (int, error)

	Addresses() []string
	PID(node int) int
	Signal(node int, s syscall.Signal) error
	Kill(node int) error
	Launch(node int) error
}
