// Package tradingfloor is what the programs of this example share: the prices.
package tradingfloor

// Prices is the topic of the events that have a [Quote].
const Prices = "prices"

// Quote is what protection against the default of each company costs: its spread, in basis points
// of the insured amount for each year.
type Quote struct {
	// Fence is the fencing token of the market that sends the quote.  A lower one than before comes
	// from a market that was replaced and does not know it yet.
	Fence   uint64
	Spreads map[string]float64
}
