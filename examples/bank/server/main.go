// Command server serves a bank.  Start it several times: each program is a replica of the same
// bank, and money is safe while one of them lives, or is started again.
package main

import (
	"context"
	"log"
	"maps"
	"slices"

	pc "github.com/pyro-cluster/pyro-cluster"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// Bank is an ordinary Go type without locks: its calls run one after the other.  The cluster stores its fields.
type Bank struct {
	Accounts map[string]int
}

// Deposit opens the account if there is none, and returns the balance.
func (b *Bank) Deposit(account string, amount int) int {
	b.Accounts[account] += amount
	return b.Accounts[account]
}

// Transfer moves money from one account to another.
func (b *Bank) Transfer(from, to string, amount int) error {
	if amount < 0 || b.Accounts[from] < amount {
		return python.ValueError.New("%s has %d, which is not enough for %d", from, b.Accounts[from], amount)
	}
	b.Accounts[from] -= amount
	b.Accounts[to] += amount
	return nil
}

// Total returns what all accounts have together.
func (b *Bank) Total() (sum int) {
	for _, amount := range b.Accounts {
		sum += amount
	}
	return sum
}

// Names returns those of the accounts.
func (b *Bank) Names() []string { return slices.Sorted(maps.Keys(b.Accounts)) }

func main() {
	bank := &Bank{Accounts: map[string]int{}}
	err := pc.Serve(context.Background(), "bank", bank, pc.Options{Replicated: true, ReadOnly: []string{"total", "names"}})
	if err != nil {
		log.Fatal(err)
	}
}
