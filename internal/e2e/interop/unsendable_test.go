package interop

import (
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
)

// An answer that the server cannot send, or that cannot be read here, is the answer of a method
// that ran: it runs once, though it is declared read-only.  A request that the server cannot read
// did not run.
func TestAnswersThatCannotBeRead(t *testing.T) {
	t.Parallel()
	contracts := make(map[string]expose.Contract)
	methods := []string{"number", "attribute", "lock", "deep", "iterator", "raises", "asks", "take"}
	for _, method := range methods {
		contracts[method] = expose.ReadOnly
	}
	for _, version := range []string{"Pyro5", "Pyro4"} {
		t.Run(version, func(t *testing.T) {
			t.Parallel()
			uri := parseURI(t, start(t, nil, "unsendable.py", version).expect(t, "uri "))
			counter := newProxy(t, uri, core.ProxyOptions{})
			for _, serializer := range []string{"msgpack", "serpent", "json", "marshal"} {
				p := failover.New("things", failover.Static(uri), failover.Options{
					Contracts: contracts, AttemptTimeout: time.Minute, Proxy: core.ProxyOptions{Serializer: serializer},
				})
				defer p.Close()
				for _, method := range methods {
					var out string // into which no value fits
					var err error
					want, wantRuns := core.CallException, 1
					switch method {
					case "attribute":
						err = p.Attr(t.Context(), method, &out)
					case "take":
						want, wantRuns = core.CallNotExecuted, 0
						err = p.Call(t.Context(), method, &out, python.ClassDict{Class: "no.Such", Attrs: map[string]any{}})
					default:
						err = p.Call(t.Context(), method, &out)
					}
					if got := core.OutcomeOf(err); err == nil || got != want {
						t.Errorf("%s, %s: got %v, %v, want an error, %v", serializer, method, err, got, want)
					}
					var runs int
					if err := counter.Call(t.Context(), "take_runs", &runs); err != nil || runs != wantRuns {
						t.Errorf("%s, %s: ran %d times (%v), want %d", serializer, method, runs, err, wantRuns)
					}
				}
			}
		})
	}
}
