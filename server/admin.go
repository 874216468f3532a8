package server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/pyro-cluster/pyro-cluster/cluster"
	"github.com/pyro-cluster/pyro-cluster/cluster/backups"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events/broker"
	"github.com/pyro-cluster/pyro-cluster/internal/node/diagnosis"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// admin adapts the Raft node to the administration API of the name server and of the web UI.
type admin struct {
	cluster.Gated
	events *broker.Broker
}

func (a admin) Nodes(ctx context.Context) ([]naming.NodeInfo, error) {
	members, err := a.Members(ctx)
	if err != nil {
		return nil, err
	}
	infos := make([]naming.NodeInfo, len(members))
	for i, m := range members {
		infos[i] = nodeInfo(m)
	}
	return infos, nil
}

func nodeInfo(m cluster.Member) naming.NodeInfo {
	return naming.NodeInfo{
		ID: m.ID, Name: m.Name, PyroAddress: m.PyroAddress, RaftAddress: m.RaftAddress, HTTPAddress: m.HTTPAddress,
		Role: role(m), Version: m.Version,
	}
}

func (a admin) Health(ctx context.Context) (self string, nodes []naming.NodeHealth, err error) {
	for _, h := range a.Gated.Health(ctx) {
		nodes = append(nodes, naming.NodeHealth{
			NodeInfo: nodeInfo(h.Member), Alive: h.Alive, Ready: h.Ready, Reason: h.Reason, Leader: h.Follows, Applied: h.Applied,
			LogStore: string(h.LogStore),
		})
	}
	return a.ID(), nodes, nil
}

func (a admin) TransferLeadership(ctx context.Context, to string) error {
	return adminError(a.Gated.TransferLeadership(ctx, a.idOf(ctx, to)))
}

// RemoveNode first lets a running node finish the events of its listeners, as it would at a graceful stop.
func (a admin) RemoveNode(ctx context.Context, id string) error {
	id = a.idOf(ctx, id)
	if err := a.events.Vacate(ctx, id); err != nil {
		return adminError(err)
	}
	return adminError(a.RemoveMember(ctx, id))
}

func (a admin) Backup(ctx context.Context, events bool) (io.WriterTo, error) {
	if events {
		return backupOf(ctx, a.Node, true)
	}
	v, err := a.View(ctx)
	if err != nil {
		return nil, err
	}
	return &backups.Backup{View: v.Portable(), Saved: time.Now()}, nil
}

// BackupStates implements [nameserver.StateBackuper].
func (a admin) BackupStates(ctx context.Context, mayReadStates func() error) (io.WriterTo, error) {
	b, err := backupOf(ctx, a.Node, false)
	if err != nil {
		return nil, err
	}
	if !b.OnlyStates { // without object states, every release can read the backup
		b.View = b.View.Portable()
		return b, nil
	}
	if err := mayReadStates(); err != nil {
		b.Release()
		return nil, err
	}
	return b, nil
}

// backupOf returns a backup with the states of all replicated objects, and with the events of the
// other topics if userEvents is set.
func backupOf(ctx context.Context, n *cluster.Node, userEvents bool) (*backups.Backup, error) {
	held, err := n.Hold(ctx)
	if err != nil {
		return nil, err
	}
	if userEvents {
		return &backups.Backup{View: held.View, Saved: time.Now(), Events: held}, nil
	}
	if !held.View.HasObjectStates() {
		held.Release()
		return &backups.Backup{View: held.View, Saved: time.Now()}, nil
	}
	held.View = held.View.WithoutUserEvents()
	return &backups.Backup{View: held.View, Saved: time.Now(), Events: held, OnlyStates: true}, nil
}

// operator adds the operations that need other parts of the node than Raft.
type operator struct {
	admin
	node *Node
}

func (o operator) SignIn(ctx context.Context) (string, error) {
	if o.node.http == nil {
		return "", errors.New("this node has no HTTP port")
	}
	ticket, err := o.node.httpAuth.Ticket(ctx)
	if err != nil {
		return "", err
	}
	scheme := "http"
	if o.node.cfg.TLS != nil {
		scheme = "https"
	}
	return fmt.Sprintf("%s://%s/sign-in?ticket=%s", scheme, o.node.HTTPAddr(), ticket), nil
}

// Health adds the age of this node's checks, if it leads.
func (o operator) Health(ctx context.Context) (self string, nodes []naming.NodeHealth, err error) {
	self, nodes, err = o.admin.Health(ctx)
	for i := range nodes {
		if nodes[i].ID == self && o.IsLeader() {
			nodes[i].ChecksSeconds = max(1, int(o.node.monitor.LeaderChecksAge().Seconds()))
		}
	}
	return self, nodes, err
}

// Conditions implements [nameserver.Diagnoser].
func (o operator) Conditions(ctx context.Context) ([]naming.Condition, []string) {
	return o.node.monitor.Conditions(ctx)
}

func (o operator) Clients(context.Context) ([]naming.ClientInfo, error) { return o.node.clients(), nil }

// clients returns the connected clients.
func (n *Node) clients() []naming.ClientInfo {
	clients := n.daemon.Clients()
	all := make([]naming.ClientInfo, len(clients))
	for i, c := range clients {
		all[i] = naming.ClientInfo(c)
	}
	return all
}

// idOf resolves the name, host or address of a node to its id.  Anything else is returned unchanged.
func (a admin) idOf(ctx context.Context, node string) string {
	nodes, err := a.Nodes(ctx)
	if err != nil {
		return node // the operation itself will report the error
	}
	if i := diagnosis.Find(nodes, node); i >= 0 {
		return nodes[i].ID
	}
	return node
}

// adminError translates the errors of package cluster into those that clients can tell apart.
func adminError(err error) error {
	switch {
	case errors.Is(err, cluster.ErrUnknownNode):
		return naming.ErrUnknownNode
	case errors.Is(err, broker.ErrBacklog):
		return python.ConnectionClosedError.New("%v; repeat the removal, or stop that node first", err) // the client retries
	case errors.Is(err, cluster.ErrNoLeader), errors.Is(err, cluster.ErrUnknownOutcome):
		return python.ConnectionClosedError.New("%v", err) // the client retries at another node
	}
	return err
}

func role(m cluster.Member) string {
	switch {
	case m.Leader:
		return naming.RoleLeader
	case m.Voter:
		return "voter"
	}
	return "nonvoter"
}
