// Package tradingfloor is what the programs of this example share: the prices.
package tradingfloor

// Prices is the topic of the events that have a [Quote].
const Prices = "prices"

// Quote is what protection against the default of each company costs: its spread, in basis points
// of the insured amount for each year.
type Quote struct {
	// Fence is that of the market which sends the quote.  One with a lower fence than before comes
	// from a market that was replaced, and does not know yet.
	Fence   uint64
	Spreads map[string]float64
}
