//go:build conformance

package conformance

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

var _ = rows(
	row{rule: 2, name: "burst beyond max_concurrency", servers: pythonGroup, clients: libraries | gatewayClient, members: 1, run: func(t *testing.T, w *world) {
		must(t, os.WriteFile(filepath.Join(w.dir, "serial"), nil, 0o600)) // service.py looks for it when it starts
		w.stop(t, 0, syscall.SIGTERM)
		w.start(t, 0, 1)
		burstIsShed(t, w)
	}},
)
