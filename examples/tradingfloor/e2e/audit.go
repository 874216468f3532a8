package main

import (
	"context"
	"encoding/csv"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"reflect"
	"strconv"
	"time"

	"github.com/pyro-cluster/pyro-cluster/examples/internal/stage"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// account is what somebody has traded.
type account struct {
	Ticket  int // the last trade's number, which is also the count of trades
	Amounts map[string]int
	Paid    int
}

// addUp returns the sum of what the desktops say that they have traded.
func addUp(said []stage.Line) (sum account, err error) {
	sum.Amounts = map[string]int{}
	for _, line := range said {
		var a account
		if err := json.Unmarshal([]byte(line.Text), &a); err != nil {
			return sum, fmt.Errorf("%s: %w", line.User, err)
		}
		sum.Ticket += a.Ticket
		sum.Paid += a.Paid
		for company, amount := range a.Amounts {
			sum.Amounts[company] += amount
		}
	}
	if len(said) != desktops {
		err = fmt.Errorf("%d desktops told what they have traded, want %d", len(said), desktops)
	}
	return sum, err
}

// checkReplicas compares each replica of the book with what was traded.
func checkReplicas(ctx context.Context, names *naming.Client, want account) error {
	book, err := names.Group(ctx, "book")
	if err != nil {
		return err
	}
	checked := 0
	for _, replica := range book.Members {
		if !replica.Alive {
			continue // one that was killed
		}
		p := failover.New("book", failover.Static(replica.URI), failover.Options{})
		var total account
		if err := errors.Join(p.Call(ctx, "total", &total), p.Close()); err != nil {
			return err
		}
		if !reflect.DeepEqual(total, want) {
			return fmt.Errorf("the book at %s has %+v, want %+v", replica.URI, total, want)
		}
		checked++
	}
	if checked == 0 {
		return errors.New("no replica of the book is alive")
	}
	return nil
}

// checkTable compares the table that spreadsheets load.
func checkTable(ctx context.Context, gateways []string, want account) (err error) {
	for _, gateway := range gateways {
		var rows [][]string
		if rows, err = table(ctx, gateway+"/pyro/http.credit/positions?$format=csv"); err != nil {
			continue // the node is dead
		}
		amounts := map[string]int{}
		for _, row := range rows[min(1, len(rows)):] { // company, amount, years, premium
			if amounts[row[0]], err = strconv.Atoi(row[1]); err != nil {
				return err
			}
		}
		if !maps.Equal(amounts, want.Amounts) {
			return fmt.Errorf("the table has %v, want %v", amounts, want.Amounts)
		}
		return nil
	}
	return err
}

func table(ctx context.Context, url string) ([][]string, error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, err
	}
	answer, err := http.DefaultClient.Do(r)
	if err != nil {
		return nil, err
	}
	defer answer.Body.Close()
	if answer.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s: %s", url, answer.Status)
	}
	return csv.NewReader(answer.Body).ReadAll()
}
