// Package agent is for mobile agents: programs that are sent to a host, do their work there, and
// move on.
//
//	func main() {
//		var tour struct{ Hosts []string; Total int } // Hosts: the one to count at, then those after it
//		agent.Load(&tour) // what it had when it left the host before
//		var n int
//		if err := agent.Call("stock."+tour.Hosts[0], "count", &n); err != nil {
//			log.Fatal(err) // the agent has failed; its owner sees why
//		}
//		tour.Total += n
//		for len(tour.Hosts) > 1 {
//			tour.Hosts = tour.Hosts[1:]
//			log.Print(agent.GoTo(tour.Hosts[0], tour)) // returns only if there is no such host now: it leaves that out
//		}
//		agent.End(tour)
//	}
//
// An agent begins anew at each host, with the state that it took along.  Build it with
//
//	GOOS=wasip1 GOARCH=wasm go build
//
// It has clocks and random numbers.  What it prints goes to the log of the host.  It reaches no
// files and no network, and calls the objects that it was allowed to.  docs/go/agents.md says more.
package agent

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"time"
)

// Info describes the running agent to itself.
type Info struct {
	ID     string `json:"id"`
	Site   string `json:"site"`   // name of the current host
	Signer string `json:"signer"` // name of the module's signer
	// Step is the number of times that the state was saved: by a move, or by [Save].
	Step uint64 `json:"step"`
	// Fence is a fencing token: it is higher than that of every earlier host of the agent.  An
	// object that receives it with each call can refuse hosts that have lost the agent and do not
	// know yet.
	Fence uint64 `json:"fence"`
	// Again is set if this step is a retry: a host has run it before, and did not finish.
	Again bool `json:"again"`
	// Called is the owner's call that woke the agent, or nil.
	Called *Called `json:"called"`
}

// Called is a call to the agent.
type Called struct {
	Method string            `json:"method"`
	Args   []json.RawMessage `json:"args"`
}

// Arg decodes argument i into out.  The agent fails if the argument is missing or has the wrong
// type.
func (c *Called) Arg(i int, out any) {
	if i >= len(c.Args) {
		fail(fmt.Errorf("%s() was called with %d arguments, want %d", c.Method, len(c.Args), i+1))
	}
	if err := json.Unmarshal(c.Args[i], out); err != nil {
		fail(fmt.Errorf("argument %d of %s(): %w", i+1, c.Method, err))
	}
}

// About returns information about the running agent.
func About() Info {
	var info Info
	mustRead(about(), &info)
	return info
}

// Load decodes the agent's state into out.  If the agent was sent without a state, out is
// unchanged.
func Load(out any) { mustRead(state(), out) }

// Save checkpoints a state.  If the host dies, the agent restarts from it at another host.  Without
// Save it would restart from the state that it arrived with.  After Save, a restarted agent does not
// get the call that had woken it again.
func Save(v any) error {
	_, err := answer(save(encode(v)))
	return err
}

// Call calls a method of an object, and decodes the result into out unless that is nil.  Values are
// encoded as JSON.  A call that is repeated because a host died gets its first result, if the
// object deduplicates calls (docs/go/agents.md).
func Call(object, method string, out any, args ...any) error {
	if args == nil {
		args = []any{}
	}
	result, err := answer(call(object, method, encode(args)))
	if err != nil || out == nil {
		return err
	}
	if err := json.Unmarshal(result, out); err != nil {
		return fmt.Errorf("result of %s.%s(): %w", object, method, err)
	}
	return nil
}

// GoTo moves the agent to another host, where it restarts with the state v.  It returns only if
// there is no such host now.  If that host dies before the agent arrives, another one runs it: see
// [Info].Site.
func GoTo(site string, v any) error {
	_, err := answer(goTo(site, encode(v)))
	return err
}

// Stay suspends the agent at this host.  It restarts with the state v when it is called
// ([Info].Called), or after wake unless that is 0 or -1.  Any other negative wake is overdue, so the
// agent restarts at once.  Prefer Stay to sleeping, which occupies one of the host's concurrent visits.
func Stay(v any, wake time.Duration) {
	_, err := answer(stay(encode(v), wakeMillis(wake)))
	fail(err)
}

// wakeMillis converts a wake time.  Only 0 and -1 may become 0, since the host then sets no timer.
func wakeMillis(wake time.Duration) int64 {
	if wake == 0 || wake == -1 {
		return 0
	}
	return max(wake.Milliseconds(), 1)
}

// End ends the agent.  Its owner can read the state.
func End(v any) {
	_, err := answer(end(encode(v)))
	fail(err)
}

// Answer sets the result of the call that woke the agent.  It is sent once the visit has ended and
// its state is committed.
func Answer(v any) { _, _ = answer(reply(encode(v))) } // it cannot fail

// Refuse is like [Answer], but fails the call with an error.
func Refuse(reason string) { _, _ = answer(refuse(reason)) }

func encode(v any) string {
	b, err := json.Marshal(v)
	if err != nil {
		fail(err)
	}
	return string(b)
}

// answer fetches the result of a host function that returned n: its length, negated for an error.
func answer(n int32) ([]byte, error) {
	b := make([]byte, max(n, -n)+1) // the extra byte keeps &b[0] valid for an empty result
	take(&b[0])
	b = b[:len(b)-1]
	if n < 0 {
		return nil, errors.New(string(b))
	}
	return b, nil
}

func mustRead(n int32, out any) {
	b, err := answer(n)
	if err == nil && len(b) > 0 {
		err = json.Unmarshal(b, out)
	}
	if err != nil {
		fail(err)
	}
}

// fail ends the agent with an error that its owner sees.
func fail(err error) {
	fmt.Fprintln(os.Stderr, err)
	os.Exit(1)
}
