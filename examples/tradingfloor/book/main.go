// Command book knows what each desk has bought and sold.  Start it several times: each program is
// a replica of the same book, and no trade is lost while one of them lives, or is started again.
package main

import (
	"context"
	"fmt"
	"log"

	pc "github.com/pyro-cluster/pyro-cluster"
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

func main() {
	err := pc.Serve(context.Background(), "book", &Book{Desks: map[string]Desk{}}, pc.Options{
		Replicated:    true,
		Deterministic: true, // every replica runs every trade, and answers reads
		ReadOnly:      []string{"desk", "total"},
		Adjust: func(o *replica.Options) {
			o.Ready = func(uris map[string]python.URI) { fmt.Println("serving", uris["book"]) }
		},
	})
	if err != nil {
		log.Fatal(err)
	}
}
