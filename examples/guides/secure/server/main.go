// Command server serves a bank.  Its environment puts it behind mutual TLS and the cluster's ACL.
package main

import (
	"context"
	"fmt"
	"log"

	pc "github.com/pyro-cluster/pyro-cluster"
	"github.com/pyro-cluster/pyro-cluster/core"
)

// Bank tells its callers who they are.
type Bank struct{}

func (Bank) Deposit(ctx context.Context, amount int) string {
	return fmt.Sprintf("%s has deposited %d", core.CallInfoFrom(ctx).Principal, amount)
}

func (Bank) Freeze(ctx context.Context, account string) string {
	return fmt.Sprintf("%s has frozen the account of %s", core.CallInfoFrom(ctx).Principal, account)
}

func main() {
	if err := pc.Serve(context.Background(), "bank", Bank{}, pc.Options{}); err != nil {
		log.Fatal(err)
	}
}
