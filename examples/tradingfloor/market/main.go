// Command market sends prices to all who listen.  Start it on two machines: one works, and the
// other takes over when it dies.
package main

import (
	"context"
	"fmt"
	"log"
	"math"
	"os"
	"os/signal"
	"syscall"
	"time"

	pc "github.com/pyro-cluster/pyro-cluster"
	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/examples/tradingfloor"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	if err := run(ctx); err != nil && ctx.Err() == nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context) error {
	cluster, err := pc.Connect(ctx, pc.ConnectOptions{})
	if err != nil {
		return err
	}
	defer cluster.Close()
	fmt.Println("serving prices when it is elected")
	for {
		office, err := cluster.Names.Lock(ctx, "market", naming.LockOptions{Value: fmt.Sprint("process ", os.Getpid()), TTL: 2 * time.Second})
		if err != nil {
			return err
		}
		elected, cancel := office.Context(ctx) // ends when another one may have been elected
		publish(elected, cluster.Events, office.Fence)
		cancel()
		if ctx.Err() != nil {
			return office.Unlock(context.WithoutCancel(ctx)) // so that the other one need not wait
		}
	}
}

// publish sends a quote twice a second until ctx ends.
func publish(ctx context.Context, client *events.Client, fence uint64) {
	tick := time.NewTicker(500 * time.Millisecond)
	defer tick.Stop()
	for ctx.Err() == nil {
		quote := tradingfloor.Quote{Fence: fence, Spreads: spreads(time.Now())}
		if err := client.Publish(ctx, tradingfloor.Prices, quote); err != nil && ctx.Err() == nil {
			log.Print(err) // the next quote is better than this one again
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
		}
	}
}

// spreads stands for the line to the exchange.
func spreads(now time.Time) map[string]float64 {
	up := 1 + math.Sin(float64(now.UnixMilli())/5000)/10
	return map[string]float64{"Alpha": 62.5 * up, "Beta": 118 / up, "Gamma & Sons": 240 * up}
}
