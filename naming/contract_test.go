package naming

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// TestJoinComparesContracts has servers join a group whose members promise something else.
func TestJoinComparesContracts(t *testing.T) {
	t.Parallel()
	store := newFakeStore()
	c := newClient(t, ClientOptions{}, startNode(t, store).address)
	type contract = map[string]expose.Contract
	join := func(member string, promises contract, renew bool) error {
		t.Helper()
		_, err := c.Join(t.Context(), "bank", uri("PYRO:"+member+"@127.0.0.1:1"), JoinOptions{Member: member, Contract: promises, NewContract: renew})
		return err
	}
	members := func() (ids []string) {
		g, _ := store.State.View().Group("bank")
		for _, m := range g.Members {
			ids = append(ids, m.ID)
		}
		return ids
	}
	first := contract{"balance": expose.ReadOnly, "deposit": expose.Plain}
	for _, step := range []struct {
		what     string
		member   string
		contract contract
		renew    bool
		want     string // in the error; empty: it joins
	}{
		{"the first", "a", first, false, ""},
		{"the first again", "a", first, false, ""},
		{"the same", "b", first, false, ""},
		{"another promise", "c", contract{"balance": expose.Idempotent.Within(time.Second), "deposit": expose.Plain}, false,
			"differs from that of bank (the new member's, and the group's): balance: idempotent, within 1s, and read-only"},
		{"two more methods, one less", "d", contract{"balance": expose.ReadOnly, "audit": expose.Once, "close": expose.Plain}, false, ""},
		{"the added method", "e", contract{"audit": expose.Plain}, false, "audit: plain, and once"},
		{"nothing is said", "f", nil, false, ""},
		{"a new contract", "g", contract{"balance": expose.Plain}, true, ""},
		{"the old contract", "a", first, false, "balance: read-only, and plain"},
	} {
		err := join(step.member, step.contract, step.renew)
		if step.want == "" && err != nil || step.want != "" && (!errors.Is(err, ErrDisagreement) || !strings.Contains(err.Error(), step.want)) {
			t.Errorf("%s: got %v, want %q", step.what, err, step.want)
		}
		if joined := slices.Contains(members(), step.member); joined != (step.want == "" || step.member == "a") {
			t.Errorf("%s: is a member: %v", step.what, joined)
		}
	}
	for _, id := range members() {
		if id != "b" {
			store.Suspect(t, "bank", id)
		}
	}
	if err := join("b", contract{"balance": expose.Once}, false); err != nil {
		t.Errorf("the only one that is alive changes its mind: %v", err)
	}
	if err := join("a", first, false); !errors.Is(err, ErrDisagreement) {
		t.Errorf("another one is back with the old contract: %v", err)
	}
	g, _ := store.State.View().Group("bank")
	if want := []string{"contract:balance=once"}; !slices.Equal(g.Tags, want) {
		t.Errorf("tags of the group: got %q, want %q", g.Tags, want)
	}
}

// TestServeComparesContracts has a program with another contract not begin to serve.
func TestServeComparesContracts(t *testing.T) {
	t.Parallel()
	n := startNode(t, newFakeStore())
	ctx, stop := context.WithCancel(t.Context())
	serve := func(object expose.Options, ready func(map[string]python.URI)) error {
		return Serve(ctx, map[string]any{"greeters": &greeting{}}, ServeOptions{
			Address: "127.0.0.1:0", Nodes: []string{n.address}, Object: object, Group: &JoinOptions{}, Ready: ready,
		})
	}
	ready, served := make(chan struct{}), make(chan error, 1)
	go func() { served <- serve(expose.Options{}, func(map[string]python.URI) { close(ready) }) }()
	select {
	case <-ready:
	case err := <-served:
		t.Fatal(err)
	}
	d := expose.Options{Contracts: map[string]expose.Contract{"greet": expose.ReadOnly}}
	if err := serve(d, nil); !errors.Is(err, ErrDisagreement) || !strings.Contains(err.Error(), "greet: read-only, and plain") {
		t.Errorf("got %v, want %v", err, ErrDisagreement)
	}
	stop()
	if err := <-served; err != nil {
		t.Error(err)
	}
}

func TestVariableAdmitsRollback(t *testing.T) {
	n := startNode(t, newFakeStore())
	newer := JoinOptions{Contract: map[string]expose.Contract{"greet": expose.ReadOnly}}
	if _, err := newClient(t, ClientOptions{}, n.address).Join(t.Context(), "greeters", uri("PYRO:greeters@127.0.0.1:1"), newer); err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct{ value, want string }{
		{"", "set PCLUSTER_NEW_CONTRACT=1 or JoinOptions.NewContract"},
		{"no", "the contract differs"},
		{"perhaps", `PCLUSTER_NEW_CONTRACT is "perhaps": want true or false`},
		{"1", "<nil>"},
	} {
		t.Setenv("PCLUSTER_NEW_CONTRACT", tt.value)
		ctx, stop := context.WithCancel(t.Context())
		err := Serve(ctx, map[string]any{"greeters": &greeting{}}, ServeOptions{
			Address: "127.0.0.1:0", Nodes: []string{n.address}, Group: &JoinOptions{}, Ready: func(map[string]python.URI) { stop() },
		})
		stop()
		if !strings.Contains(fmt.Sprint(err), tt.want) {
			t.Errorf("with %q: got %v, want %s", tt.value, err, tt.want)
		}
	}
}

func TestContractOf(t *testing.T) {
	t.Parallel()
	m := core.Metadata{Methods: []string{"get", "put"}}
	if got := ContractOf(m); got != nil {
		t.Errorf("a server that does not tell: got %v", got)
	}
	m.Contracts = map[string]expose.Contract{"get": expose.ReadOnly, "other": expose.Once}
	if got, want := ContractOf(m), map[string]expose.Contract{"get": expose.ReadOnly, "put": expose.Plain}; !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// A canary has added a method, and has left.  The next version has another contract for it.
func TestContractOfMethodThatNoMemberHas(t *testing.T) {
	t.Parallel()
	n := startNode(t, newFakeStore())
	c := newClient(t, ClientOptions{}, n.address)
	answering := "PYRO:" + ObjectID + "@" + n.address
	for _, row := range []struct {
		name, stable, method string
		canary               expose.Contract
		want                 error
	}{
		{"unused", answering, "stock", expose.Plain, nil},
		{"in use", answering, "lookup", expose.Plain, ErrDisagreement},
		{"may be retried", answering, "stock", expose.Idempotent, ErrDisagreement},
		{"no answer", "PYRO:shop@127.0.0.1:1", "stock", expose.Plain, ErrDisagreement},
	} {
		join := func(member, at string, contract map[string]expose.Contract) error {
			_, err := c.Join(t.Context(), row.name, uri(at), JoinOptions{Member: member, Contract: contract})
			return err
		}
		stable := join("stable", row.stable, nil)
		canary := join("canary", "PYRO:canary@127.0.0.1:1", map[string]expose.Contract{row.method: row.canary})
		_, left := c.Leave(t.Context(), row.name, "canary")
		if err := errors.Join(stable, canary, left); err != nil {
			t.Fatal(err)
		}
		err := join("next", "PYRO:next@127.0.0.1:1", map[string]expose.Contract{row.method: expose.ReadOnly})
		if !errors.Is(err, row.want) {
			t.Errorf("%s: got %v, want %v", row.name, err, row.want)
		}
	}
}
