package main

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

type language string

const (
	python language = "Python"
	golang language = "Go"
)

// system is a column of the table.
type system string

const (
	pyroCluster system = "pyro-cluster"
	pyroTuned   system = "pyro-cluster-tuned"
	grpcPlain   system = "grpc-round-robin"
	grpcTuned   system = "grpc-tuned"
)

var systems = []system{pyroCluster, pyroTuned, grpcPlain, grpcTuned}

func (s system) isPyro() bool { return s == pyroCluster || s == pyroTuned }

type fault string

const (
	killed  fault = "killed"
	frozen  fault = "frozen"
	slow    fault = "slow"
	raising fault = "raising"
	// unavailable is like raising, but the error says that the call has had no effect.
	unavailable fault = "unavailable"

	allSlow    fault = "all-slow"
	allRaising fault = "all-raising"
)

// ofServer returns what each server that gets the fault does, and whether all servers get it.
func (f fault) ofServer() (each fault, hitsAll bool) {
	name, hitsAll := strings.CutPrefix(string(f), "all-")
	return fault(name), hitsAll
}

type load string

const (
	light load = "light" // lightRate calls per second
	half  load = "half"  // half of the slower system's capacity
)

// method is what the servers run.  It sleeps, as if it waited for a database.
type method struct {
	name     string
	work     time.Duration
	readOnly bool // whether a call may be retried
}

var (
	shortRead  = method{"short", 5 * time.Millisecond, true}
	longRead   = method{"long", time.Second, true}
	shortWrite = method{"write", 5 * time.Millisecond, false}
)

const (
	serverCount = 3
	victim      = 0 // index of the server that gets the fault
	lightRate   = 100

	warmUp   = 3 * time.Second        // duration of the load before the fault
	deadline = 2 * time.Second        // timeout of each call
	slowdown = 500 * time.Millisecond // extra duration of the method at a slow server
	lateness = 250 * time.Millisecond // how much longer than the method a call takes to be late
)

// scenario is a row of the table.
type scenario struct {
	language language
	load     load
	method   method
	fault    fault
}

// scenarios returns all rows, in the table's order.
func scenarios() []scenario {
	workloads := []scenario{
		{load: light, method: shortRead},
		{load: light, method: longRead},
		{load: light, method: shortWrite},
		{load: half, method: shortRead},
	}
	var all []scenario
	for _, w := range workloads {
		for _, l := range []language{python, golang} {
			for _, f := range []fault{killed, frozen, slow, raising} {
				all = append(all, scenario{l, w.load, w.method, f})
			}
		}
	}
	for _, l := range []language{python, golang} {
		all = append(all, scenario{l, light, shortWrite, unavailable}, scenario{l, light, shortRead, allSlow}, scenario{l, light, shortRead, allRaising})
	}
	return all
}

// isRepeated reports whether the row runs in several rounds.  Repeating all would take over an hour.
func (s scenario) isRepeated() bool {
	_, hitsAll := s.fault.ofServer()
	return s.load == light && s.method == shortRead && !hitsAll
}

// words returns the words by which -only selects the row.
func (s scenario) words() []string {
	return []string{strings.ToLower(string(s.language)), string(s.load), s.method.name, string(s.fault)}
}

func (s scenario) String() string { return strings.Join(s.words(), ",") }

// selectScenarios returns the rows that have all words of a comma-separated list.
func selectScenarios(only string) ([]scenario, error) {
	rows := scenarios()
	if only == "" {
		return rows, nil
	}
	for word := range strings.SplitSeq(only, ",") {
		rows = slices.DeleteFunc(rows, func(s scenario) bool { return !slices.Contains(s.words(), word) })
	}
	if len(rows) == 0 {
		return nil, fmt.Errorf("-only: no row has all of %q; the words are python, go; light, half; "+
			"short, long, write; killed, frozen, slow, raising, unavailable, all-slow, all-raising", only)
	}
	return rows, nil
}
