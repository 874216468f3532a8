package core_test

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// accounts stand for a database that all members of a group use.
type accounts struct {
	mu      sync.Mutex
	balance int
	calls   map[string]string // receipts by the id of the call; empty if it must not run any more
}

// pay is a transaction.
func (a *accounts) pay(call string, amount int) (receipt string, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if _, known := a.calls[call]; known {
		return "", errors.New("duplicate key")
	}
	a.balance -= amount
	receipt = fmt.Sprintf("paid %d", amount)
	if call != "" { // Some calls have no key, such as those from a stock client.
		a.calls[call] = receipt
	}
	return receipt, nil
}

// outcome is for [expose.Options].
func (a *accounts) outcome(_ context.Context, call string) (result any, ran bool, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	receipt := a.calls[call]
	a.calls[call] = receipt // a call that did not run will find it, and fail
	return receipt, receipt != "", nil
}

// bank is the object of one member.
type bank struct {
	accounts *accounts
	dies     func() // in the midst of the method
}

func (b *bank) Pay(ctx context.Context, amount int) (string, error) {
	receipt, err := b.accounts.pay(string(core.CallIDFrom(ctx)), amount)
	b.dies()
	return receipt, err
}

// A server that dies has paid, but cannot say so any more.  Another member of its group can.
func ExampleCallIDFrom() {
	db := &accounts{balance: 100, calls: make(map[string]string)}
	serve := func(b *bank) (*core.Daemon, python.URI) {
		d, err := core.Listen("localhost:0", core.DaemonOptions{})
		if err != nil {
			panic(err)
		}
		uri, err := d.Register("bank", b, expose.Options{Contracts: map[string]expose.Contract{"pay": expose.Once}, Outcome: db.outcome})
		if err != nil {
			panic(err)
		}
		go d.Serve(context.Background())
		return d, uri
	}
	ctx, giveUp := context.WithCancel(context.Background()) // as if the connection had ended
	gone := make(chan struct{})
	first, uri := serve(&bank{db, func() {
		giveUp()
		<-gone
	}})
	second, other := serve(&bank{db, func() {}})
	defer second.Close()

	p := core.NewProxy(uri, core.ProxyOptions{})
	defer p.Close()
	var receipt string
	err := p.Call(ctx, "pay", &receipt, 30)
	fmt.Println(core.OutcomeOf(err))
	close(gone)
	first.Close()

	q := core.NewProxy(other, core.ProxyOptions{}) // a failover.Proxy does this by itself
	defer q.Close()
	err = q.Resolve(context.Background(), core.CallIDOf(err), &receipt)
	fmt.Println(receipt, err, db.balance)
	// Output:
	// unknown
	// paid 30 <nil> 70
}
