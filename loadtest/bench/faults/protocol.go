package main

import (
	"encoding/json"
	"os"
)

// A child gets two arguments: its role, and a config in JSON.  python/bench/faults.py follows this file.
const (
	// serveRole prints servingPrefix and its address.  It reads the fault slow, raising or unavailable
	// as a line of its standard input, and exits when that ends.  After countLine it prints runsPrefix
	// and how many calls have begun since the fault.
	serveRole     = "serve"
	servingPrefix = "serving at "
	countLine     = "count"
	runsPrefix    = "runs "

	// loadRole reads CallsFile, connects, and prints startedLine.  It makes each call when it is due,
	// writes the outcomes to the same file, and prints finishedLine.
	loadRole     = "load"
	startedLine  = "started"
	finishedLine = "finished"

	// capacityRole prints capacityPrefix and the calls per second of a closed loop.
	capacityRole   = "capacity"
	capacityPrefix = "capacity "
)

// config is the argument of a child.  Its durations are in seconds.
type config struct {
	System         system  `json:"system"`
	Work           float64 `json:"work"`
	Slowdown       float64 `json:"slowdown"`
	Deadline       float64 `json:"deadline"`
	HedgeAfter     float64 `json:"hedge_after"` // options of the tuned pyro-cluster
	SilenceTimeout float64 `json:"silence_timeout"`
	ReadOnly       bool    `json:"read_only"`

	Index         int      `json:"index"`          // a server's number, which its method returns
	Nodes         []string `json:"nodes"`          // the addresses by which pyro-cluster finds the servers
	Servers       []string `json:"servers"`        // the addresses that a gRPC client gets
	ServiceConfig string   `json:"service_config"` // the policies of a gRPC client
	CallsFile     string   `json:"calls_file"`
}

// call is an element of CallsFile.  Its times are in seconds since startedLine.
type call struct {
	Due    float64 `json:"due"`
	Ended  float64 `json:"ended"`
	Server *int    `json:"server"` // the index of the server that answered, or nil if the call failed
}

func readCalls(path string) ([]call, error) {
	encoded, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	var calls []call
	err = json.Unmarshal(encoded, &calls)
	return calls, err
}

func writeCalls(path string, calls []call) error {
	encoded, err := json.Marshal(calls)
	if err != nil {
		return err
	}
	return os.WriteFile(path, encoded, 0o600)
}
