// Command gobank is the bank in Go that the end-to-end test installs with the servers' chart.  It sets no option for
// addresses, credentials or probes, so all of those must come from the chart.
package main

import (
	"context"
	"log"

	pc "github.com/pyro-cluster/pyro-cluster"
)

// Bank has the method that ../bank/callers.py calls.
type Bank struct {
	Accounts map[string]int
}

// Deposit returns the new balance.
func (b *Bank) Deposit(account string, amount int) int {
	b.Accounts[account] += amount
	return b.Accounts[account]
}

func main() {
	if err := pc.Serve(context.Background(), "go-bank", &Bank{Accounts: map[string]int{}}, pc.Options{Replicated: true}); err != nil {
		log.Fatal(err)
	}
}
