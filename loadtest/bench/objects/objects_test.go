package main

import (
	"io"
	"net"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
	"github.com/pyro-cluster/pyro-cluster/loadtest/bench/internal/measure"
)

func TestOnlyLoopback(t *testing.T) {
	lo := net.Interface{Name: "lo", Flags: net.FlagLoopback | net.FlagUp}
	if err := onlyLoopback([]net.Interface{lo}); err != nil {
		t.Errorf("loopback alone: %v", err)
	}
	for name, interfaces := range map[string][]net.Interface{
		"a network":              {lo, {Name: "eth0", Flags: net.FlagUp}},
		"a network that is down": {lo, {Name: "wlan0"}},
		"loopback is down":       {{Name: "lo", Flags: net.FlagLoopback}},
		"none are visible":       nil,
	} {
		if onlyLoopback(interfaces) == nil {
			t.Errorf("%s: got no error", name)
		}
	}
}

// A round fails unless the counter equals the number of calls.
func TestRoundOfPyroCluster(t *testing.T) {
	s := settings{Program: e2e.Program(t), Duration: 10 * time.Millisecond, python: e2e.Python(t)}
	for _, mode := range []string{"", "active"} {
		if err := s.round(t.Context(), mode, &pyroCluster{settings: s, mode: mode}, &measure.Table{Progress: io.Discard}); err != nil {
			t.Errorf("mode %q: %v", mode, err)
		}
	}
	if err := s.round(t.Context(), "bank", &bank{settings: s, accounts: 100}, &measure.Table{Progress: io.Discard}); err != nil {
		t.Errorf("bank: %v", err)
	}
}
