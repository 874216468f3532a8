// Package spreadsheet is the desk of a bank that trades credit derivatives.  Spreadsheets call it.
package spreadsheet

import (
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// Desk knows what protection against the default of a company costs: its spread, in basis points of
// the insured amount for each year.
type Desk struct{}

var spreads = map[string]float64{"Alpha": 62.5, "Beta": 118, "Gamma & Sons": 240}

// Position is protection that the desk has sold.
type Position struct {
	Company string
	Amount  float64
	Years   int
	Premium float64
}

// Spread returns the spread of a company.
func (Desk) Spread(company string) (float64, error) {
	spread, ok := spreads[company]
	if !ok {
		return 0, python.KeyError.New("%s", company)
	}
	return spread, nil
}

// Premium returns what protection costs in all.
func (d Desk) Premium(company string, amount float64, years int) (float64, error) {
	spread, err := d.Spread(company)
	return amount * spread / 10_000 * float64(years), err
}

// Positions returns all that was sold.
func (d Desk) Positions() ([]Position, error) {
	positions := []Position{{"Alpha", 10_000_000, 5, 0}, {"Gamma & Sons", 2_500_000, 3, 0}, {"Beta", 4_000_000, 1, 0}}
	for i, p := range positions {
		var err error
		if positions[i].Premium, err = d.Premium(p.Company, p.Amount, p.Years); err != nil {
			return nil, err
		}
	}
	return positions, nil
}

// Exposed says how callers see the desk: by the names of parameters.  Its methods change nothing,
// so that a call can go to another server when one dies.
var Exposed = expose.Options{
	Params:    map[string][]string{"spread": {"company"}, "premium": {"company", "amount", "years"}},
	Contracts: map[string]expose.Contract{"spread": expose.ReadOnly, "premium": expose.ReadOnly, "positions": expose.ReadOnly},
}
