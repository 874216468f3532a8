package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
)

// Stored data: fixedPortsFile marks a data directory that release 0.1 created.  In that release the UDP,
// raft and HTTP ports were 9091 to 9093 regardless of --port, and the directory has stored that raft
// address.  The mark is a separate file, which directories have had since release 0.2.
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

// lastRunByFirstRelease recognizes the node.json of release 0.1: every later version records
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
		return env.DataError(fmt.Errorf("keep the node's ports: %w", err))
	}
	return nil
}
