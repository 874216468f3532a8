package agents

import (
	"context"
	"errors"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// Callers follow an agent to its next host after a NamingError, and give up after other errors.
func TestWithdrawAfterLeaseLoss(t *testing.T) {
	t.Parallel()
	names, err := naming.NewClient([]string{"127.0.0.1:1"}, naming.ClientOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer names.Close()
	ctx, loseLease := context.WithCancelCause(t.Context())
	loseLease(errLeaseLost)

	host := &leaseTerm{Host: &Host{name: "site", names: names}}
	agent := &hostedAgent{id: "a"}
	agent.at = "site"
	w := &withdrawal{forget: true, done: make(chan struct{})}
	host.withdraw(ctx, agent, w)
	if !errors.Is(w.err, python.NamingError) {
		t.Errorf("got %v, want a NamingError", w.err)
	}
}
