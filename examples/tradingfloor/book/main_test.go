package main

import (
	"encoding/json"
	"reflect"
	"testing"
)

// A trade that is sent again is booked once, also by a replica that was just started.
func TestTradeAgain(t *testing.T) {
	t.Parallel()
	book := &Book{Desks: map[string]Desk{}}
	book.Trade("desk 1", 1, "Alpha", 5, 100)
	state, err := json.Marshal(book)
	if err != nil {
		t.Fatal(err)
	}
	restored := &Book{Desks: map[string]Desk{}}
	if err := json.Unmarshal(state, restored); err != nil {
		t.Fatal(err)
	}
	want := Desk{Ticket: 1, Amounts: map[string]int{"Alpha": 5}, Paid: 100}
	if got := restored.Trade("desk 1", 1, "Alpha", 5, 100); !reflect.DeepEqual(got, want) {
		t.Errorf("sent again: got %+v, want %+v", got, want)
	}
	if got := restored.Total(); !reflect.DeepEqual(got, want) {
		t.Errorf("total: got %+v, want %+v", got, want)
	}
}
