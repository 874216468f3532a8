package workload

import (
	"encoding/json"

	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// Shared is a replicated object: a counter, a register, and a bank.  Each call that changes it has
// an id, so that calls which run twice are seen.
type Shared struct {
	Counter  int
	Register string
	Accounts []int
	Ran      map[string]int // calls, by id
}

const accounts = 8

// Add adds to the counter, and returns it.
func (s *Shared) Add(id string, n int) int {
	s.Ran[id]++
	s.Counter += n
	return s.Counter
}

// Swap sets the register, and returns what it had.
func (s *Shared) Swap(id, value string) string {
	s.Ran[id]++
	old := s.Register
	s.Register = value
	return old
}

// Move moves money from an account to another, unless that has too little.
func (s *Shared) Move(id string, from, to, amount int) error {
	s.Ran[id]++
	if s.Accounts[from] < amount {
		return python.ValueError.New("account %d has %d, want %d", from, s.Accounts[from], amount)
	}
	s.Accounts[from] -= amount
	s.Accounts[to] += amount
	return nil
}

// Bump only counts, for measurements.
func (s *Shared) Bump() int {
	s.Counter++
	return s.Counter
}

func (s *Shared) Count() int                { return s.Counter }
func (s *Shared) Read() string              { return s.Register }
func (s *Shared) Balances() []int           { return s.Accounts }
func (s *Shared) Snapshot() ([]byte, error) { return json.Marshal(s) }
func (s *Shared) Restore(state []byte) error {
	*s = Shared{}
	return json.Unmarshal(state, s)
}

// State returns all of it.
func (s *Shared) State() (string, error) {
	state, err := s.Snapshot()
	return string(state), err
}

// NewShared returns the initial state.
func NewShared() *Shared {
	s := &Shared{Accounts: make([]int, accounts), Ran: make(map[string]int)}
	for i := range s.Accounts {
		s.Accounts[i] = 100
	}
	return s
}
