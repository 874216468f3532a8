// Command client moves money between the accounts of the bank until it is interrupted.  Kill the
// bank's servers meanwhile, also all of them if you start one again: the total never changes.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"math/rand/v2"
	"os/signal"
	"syscall"
	"time"

	pc "github.com/pyro-cluster/pyro-cluster"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	if err := run(ctx); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context) error {
	cluster, err := pc.Connect(ctx, pc.ConnectOptions{})
	if err != nil {
		return err
	}
	defer cluster.Close()
	// A call waits for a server for up to a minute.
	bank := failover.New("bank", cluster.Names, failover.Options{Proxy: cluster.ProxyOptions(), CallTimeout: time.Minute})
	defer bank.Close()
	calls := context.WithoutCancel(ctx) // the last one ends in order

	names := []string{"irmen", "guido", "ada", "grace"}
	for _, name := range names {
		if err := bank.Call(calls, "deposit", nil, name, 1000); err != nil {
			return err
		}
	}
	var before int
	if err := bank.Call(calls, "total", &before); err != nil {
		return err
	}
	for moves := 0; ; moves++ {
		from, to := names[rand.IntN(len(names))], names[rand.IntN(len(names))]
		err := bank.Call(calls, "transfer", nil, from, to, rand.IntN(500))
		if err != nil && !errors.Is(err, python.ValueError) { // which says that there was not enough
			return err
		}
		if moves%100 != 0 {
			continue
		}
		var total int
		if err := bank.Call(calls, "total", &total); err != nil {
			return err
		}
		fmt.Printf("%d transfers, total %d\n", moves, total)
		if total != before {
			return fmt.Errorf("the total was %d before", before)
		}
		if ctx.Err() != nil {
			return nil
		}
	}
}
