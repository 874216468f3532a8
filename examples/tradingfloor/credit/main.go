// Command credit serves spreadsheets: by HTTP, since its name begins with "http.".
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"maps"
	"os/signal"
	"slices"
	"sync/atomic"
	"syscall"

	pc "github.com/pyro-cluster/pyro-cluster"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/examples/tradingfloor"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/replica"
)

// years is how long the insurances last that the desks trade.
const years = 5

// Credit asks the other services for what a cell wants to know.
type Credit struct {
	quote            atomic.Pointer[tradingfloor.Quote] // the latest
	calculator, book *failover.Proxy
}

// Position is what all desks have together of one company.
type Position struct {
	Company string
	Amount  int
	Years   int
	Premium float64 // at the price of this moment
}

// Spread returns the price of insurance against the default of a company.
func (c *Credit) Spread(company string) (float64, error) {
	spread, ok := c.quote.Load().Spreads[company]
	if !ok {
		return 0, python.KeyError.New("%s", company)
	}
	return spread, nil
}

// Premium returns what an insurance costs in all.
func (c *Credit) Premium(ctx context.Context, company string, amount float64, years int) (premium float64, err error) {
	spread, err := c.Spread(company)
	if err != nil {
		return 0, err
	}
	err = c.calculator.Call(ctx, "premium", &premium, amount, years, spread)
	return premium, err
}

// Positions returns a table.
func (c *Credit) Positions(ctx context.Context) (positions []Position, err error) {
	var total struct{ Amounts map[string]int }
	if err := c.book.Call(ctx, "total", &total); err != nil {
		return nil, err
	}
	for _, company := range slices.Sorted(maps.Keys(total.Amounts)) {
		p := Position{Company: company, Amount: total.Amounts[company], Years: years}
		if p.Premium, err = c.Premium(ctx, company, float64(p.Amount), years); err != nil {
			return nil, err
		}
		positions = append(positions, p)
	}
	return positions, nil
}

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
	quotes, err := cluster.Events.Subscribe(ctx, events.SubscribeOptions{Topics: []string{tradingfloor.Prices}})
	if err != nil {
		return err
	}
	c := &Credit{calculator: cluster.Proxy("calculator"), book: cluster.Proxy("book")}
	if err := c.hear(ctx, quotes); err != nil { // no cell gets an answer before there are prices
		return err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	go func() {
		for {
			if err := c.hear(ctx, quotes); err != nil {
				cancel(err)
				return
			}
		}
	}()
	// Start several: cells notice no death of one.
	err = pc.Serve(ctx, "http.credit", c, pc.Options{
		ReadOnly: []string{"spread", "premium", "positions"},
		Adjust: func(o *replica.Options) {
			o.Object.Params = map[string][]string{"spread": {"company"}, "premium": {"company", "amount", "years"}}
			o.Ready = func(uris map[string]python.URI) { fmt.Println("serving", uris["http.credit"]) }
		},
	})
	return errors.Join(err, context.Cause(ctx))
}

// hear waits for the next quote.
func (c *Credit) hear(ctx context.Context, quotes *events.Subscription) error {
	for {
		event, err := quotes.Next(ctx)
		if _, lost := errors.AsType[*events.LostError](err); lost {
			continue // a node has died; the next quote is as good as the last one
		}
		if err != nil {
			return err
		}
		var quote tradingfloor.Quote
		if err := event.Decode(&quote); err != nil {
			return err
		}
		if last := c.quote.Load(); last == nil || quote.Fence >= last.Fence {
			c.quote.Store(&quote)
			return nil
		}
	}
}
