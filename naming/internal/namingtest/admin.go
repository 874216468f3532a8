package namingtest

import (
	"context"
	"fmt"
	"io"
	"sync"

	"github.com/pyro-cluster/pyro-cluster/naming/internal/protocol"
)

// Admin is a fake nameserver.Admin that returns its fields, and records the changes in Calls.
type Admin struct {
	ClientList []protocol.ClientInfo
	NodeList   []protocol.NodeInfo
	Self       string
	HealthList []protocol.NodeHealth
	BackupData io.WriterTo
	Err        error // the error of every method

	mu    sync.Mutex
	Calls []string
}

func (a *Admin) note(call string) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.Calls = append(a.Calls, call)
	return a.Err
}

func (a *Admin) Nodes(context.Context) ([]protocol.NodeInfo, error) { return a.NodeList, a.Err }

func (a *Admin) Health(context.Context) (string, []protocol.NodeHealth, error) {
	return a.Self, a.HealthList, a.Err
}

func (a *Admin) TransferLeadership(_ context.Context, to string) error {
	return a.note("transfer " + to)
}

func (a *Admin) RemoveNode(_ context.Context, id string) error {
	if id == "unknown" {
		return fmt.Errorf("cluster: %w", protocol.ErrUnknownNode)
	}
	return a.note("remove " + id)
}

func (a *Admin) Clients(context.Context) ([]protocol.ClientInfo, error) { return a.ClientList, a.Err }

func (a *Admin) SignIn(context.Context) (string, error) { return "http://h:1/sign-in", a.Err }

func (a *Admin) Backup(context.Context, bool) (io.WriterTo, error) { return a.BackupData, a.Err }
