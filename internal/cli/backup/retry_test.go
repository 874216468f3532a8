package backup

import (
	"context"
	"io"
	"path/filepath"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/naming"
	"github.com/pyro-cluster/pyro-cluster/server/servertest"
)

func TestBackupStartsAgain(t *testing.T) {
	t.Parallel()
	ns := servertest.Start(t, 1).Addrs()[0]
	file := filepath.Join(t.TempDir(), "backup")
	silence := &core.TransportError{Endpoint: ns, Op: "read reply", Err: core.ErrSilent}

	for name, tt := range map[string]struct {
		path      string
		written   string // what the first attempt writes before it fails
		failure   error
		wantSaved bool
	}{
		"before the first part": {file, "", silence, true},
		"after a part":          {file, "part", silence, true},
		"standard output":       {"-", "part", silence, false},
		"no node answers":       {file, "", &failover.CallError{Err: silence}, false},
	} {
		t.Run(name, func(t *testing.T) {
			hasFailed := false
			failOnce := func(ctx context.Context, c *naming.Client, w io.Writer) error {
				if hasFailed {
					return fetchFull(ctx, c, w)
				}
				hasFailed = true
				io.WriteString(w, tt.written)
				return tt.failure
			}
			cmd := new(cobra.Command)
			cmd.SetContext(t.Context())
			cmd.SetOut(io.Discard)
			e := &env.Env{Nodes: []string{ns}, Timeout: time.Minute}

			_, err := saveBackup(e, cmd, tt.path, failOnce)

			if isSaved := err == nil; isSaved != tt.wantSaved {
				t.Errorf("got the error %v, want a backup: %t", err, tt.wantSaved)
			}
		})
	}
}
