package main

// This file keeps the parts of release e8fa523's command line that existing programs still need.

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/pyro-cluster/pyro-cluster/loadtest/peer"
)

// newLoadtestPeer returns a hidden command.  It leaves the flags to package peer, because benchmark
// drivers write them with one dash.
func newLoadtestPeer() *cobra.Command {
	return &cobra.Command{
		Use:   "peer server|client -work W [flags]",
		Short: "Join a benchmark of several RPC systems",
		Long:  `peer is the server or the client that a benchmark driver starts.  New drivers use "bench peer pyro-cluster" of loadtest/bench.`,
		Example: `  pyro-cluster loadtest peer server -work W2
  pyro-cluster loadtest peer client -work W2 -addr 127.0.0.1:40000 -duration 3s -warmup 800ms`,
		Hidden:             true,
		DisableFlagParsing: true,
		RunE: func(cmd *cobra.Command, args []string) error {
			err := peer.Main(cmd.Context(), peer.Pyro(), args, cmd.OutOrStdout())
			if errors.Is(err, peer.ErrUsage) {
				return usageError(err, "")
			}
			return err
		},
	}
}

// fixedPortsFile marks a data directory that release e8fa523 created.  In that release the UDP, raft
// and HTTP ports were 9091 to 9093 regardless of --port, and peers, probes and scrapers rely on
// them.  The mark is a separate file, because release 541cb90b treats a node.json with an unknown
// key as damaged.
const fixedPortsFile = "fixed-ports"

const fixedPortsText = `While this file exists, the node's UDP, raft and HTTP ports are 9091, 9092 and 9093 unless they are
given.  Without it they follow --port.
`

// hasFixedPorts reports whether the other ports of the node in dir do not follow --port.
func hasFixedPorts(dir string) bool {
	if dir == "" {
		return false
	}
	_, err := os.Stat(filepath.Join(dir, fixedPortsFile))
	return err == nil || lastRunByFirstRelease(dir)
}

// lastRunByFirstRelease recognizes the node.json of release e8fa523: every later version records
// its starts there.  A file that cannot be read is reported when the node starts.
func lastRunByFirstRelease(dir string) bool {
	var identity struct {
		Format       int
		Incarnations []uint64
	}
	text, err := os.ReadFile(filepath.Join(dir, "node.json"))
	return err == nil && json.Unmarshal(text, &identity) == nil && identity.Format == 1 && len(identity.Incarnations) == 0
}

// markFixedPorts creates fixedPortsFile if necessary.  Call it before the node starts: the node
// rewrites node.json, and [hasFixedPorts] could no longer recognize the directory.
func markFixedPorts(dir string) error {
	if !lastRunByFirstRelease(dir) {
		return nil
	}
	f, err := os.OpenFile(filepath.Join(dir, fixedPortsFile), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err == nil {
		_, err = f.WriteString(fixedPortsText)
		err = errors.Join(err, f.Sync(), f.Close())
	}
	if err != nil {
		return dataError(fmt.Errorf("keep the node's ports: %w", err))
	}
	return nil
}
