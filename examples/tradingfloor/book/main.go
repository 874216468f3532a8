// Command book knows what each desk has bought and sold.  Start it several times: each program is
// a replica of the same book, and no trade is lost while one of them lives, or is started again.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"os/signal"
	"syscall"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/replica"
)

// Book has what the desks have traded.  Its calls run one after the other.
type Book struct {
	Desks map[string]Desk
}

// Desk is what one desk has.
type Desk struct {
	Ticket  int            // number of its last trade
	Amounts map[string]int // sums insured against each company's default; below zero if the desk insures others
	Paid    int            // for all of it
}

// Trade books a trade, and returns what the desk has now.  The trades of a desk are numbered.  So a
// desktop that got no answer sends the same trade again, and it is booked once.
func (b *Book) Trade(desk string, ticket int, company string, amount, premium int) Desk {
	d := b.Desk(desk)
	if ticket == d.Ticket+1 {
		d.Ticket = ticket
		d.Amounts[company] += amount
		d.Paid += premium
		b.Desks[desk] = d
	}
	return d
}

// Desk returns what a desk has.
func (b *Book) Desk(name string) Desk {
	if d, ok := b.Desks[name]; ok {
		return d
	}
	return Desk{Amounts: map[string]int{}}
}

// Total returns what all desks have together.
func (b *Book) Total() Desk {
	total := Desk{Amounts: map[string]int{}}
	for _, d := range b.Desks {
		total.Ticket += d.Ticket
		total.Paid += d.Paid
		for company, amount := range d.Amounts {
			total.Amounts[company] += amount
		}
	}
	return total
}

// Snapshot returns the whole book.
func (b *Book) Snapshot() ([]byte, error) { return json.Marshal(b.Desks) }

// Restore replaces it.
func (b *Book) Restore(state []byte) error {
	clear(b.Desks)
	return json.Unmarshal(state, &b.Desks)
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	err := replica.Serve(ctx, "book", &Book{Desks: map[string]Desk{}}, replica.Options{
		Object: expose.Options{Contracts: map[string]expose.Contract{"desk": expose.ReadOnly, "total": expose.ReadOnly}},
		Ready:  func(uris map[string]python.URI) { fmt.Println("serving", uris["book"]) },
	})
	if err != nil {
		log.Fatal(err)
	}
}
