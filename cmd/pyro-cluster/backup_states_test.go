package main

import (
	"context"
	"io"
	"log/slog"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/cluster/backups"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/naming"
	"github.com/pyro-cluster/pyro-cluster/replica"
)

// serveTally runs a replica until stop is called, which returns the result of Serve.
func serveTally(t *testing.T, ns string, primary bool) (stop func() error) {
	ctx, stopServing := context.WithCancel(t.Context())
	t.Cleanup(stopServing)
	ended := make(chan error, 1)
	opts := replica.Options{Primary: primary, Logger: slog.New(slog.DiscardHandler)}
	opts.Nodes, opts.Client.Timeout = []string{ns}, time.Minute
	go func() { ended <- replica.Serve(ctx, "tally", new(tally), opts) }()
	eventually(t, "the error of a call", "", func() string { return cli(t, "call", "PYRONAME:tally", "total", "--ns", ns).stderr })
	return func() error {
		stopServing()
		return <-ended
	}
}

func TestGoObjectInBackupsWithoutEvents(t *testing.T) {
	t.Parallel()
	for mode, primary := range map[string]bool{"active": false, "primary": true} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			node, ns := startNode(t, t.TempDir())
			stop := serveTally(t, ns, primary)
			must(t, "call", "PYRONAME:tally", "add", "--ns", ns)
			if err := stop(); err != nil {
				t.Fatal(err)
			}
			must(t, "events", "create", "orders", "--ns", ns)
			must(t, "events", "pub", "orders", "one", "--ns", ns)
			small, older := filepath.Join(t.TempDir(), "small"), filepath.Join(t.TempDir(), "older")
			must(t, "backup", "save", small, "--no-events", "--ns", ns)
			c, err := naming.NewClient([]string{ns}, naming.ClientOptions{Timeout: time.Minute})
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			if _, err := backups.Save(older, func(w io.Writer) error { return c.Backup(t.Context(), w, false) }); err != nil {
				t.Fatal(err)
			}
			node.stop()

			dir := filepath.Join(t.TempDir(), "new")
			if r := cli(t, "restore", small, "--data-dir", dir); r.code != env.ExitOK || r.stderr != "" {
				t.Fatalf("restore: exit %d, %s", r.code, r.stderr)
			}
			node, ns = startNode(t, dir)
			stop = serveTally(t, ns, primary)
			total, events := must(t, "call", "PYRONAME:tally", "total", "--ns", ns), must(t, "events", "replay", "orders", "--ns", ns)
			if err := stop(); err != nil || strings.TrimSpace(total) != "1" || events != "" {
				t.Errorf("got the total %q, the events %q and %v, want 1 and none", total, events, err)
			}
			node.stop()

			dir = filepath.Join(t.TempDir(), "new")
			if r := cli(t, "restore", older, "--data-dir", dir); r.code != env.ExitOK || !strings.Contains(r.stderr, "lacks the state of the replicated object tally") {
				t.Fatalf("restore an older backup: exit %d, %s", r.code, r.stderr)
			}
			_, ns = startNode(t, dir)
			opts := replica.Options{Primary: primary, Logger: slog.New(slog.DiscardHandler)}
			opts.Nodes, opts.Client.Timeout = []string{ns}, time.Minute
			ctx, cancel := context.WithTimeout(t.Context(), deadline)
			defer cancel()
			if err := replica.Serve(ctx, "tally", new(tally), opts); err == nil || !strings.Contains(err.Error(), "to begin with an empty object") {
				t.Fatalf("got %v, want a refusal to start empty", err)
			}
			eventually(t, "whether the status names the cause", "true", func() string {
				return strconv.FormatBool(strings.Contains(cli(t, "cluster", "status", "--ns", ns).stdout, "a backup that lacks its state"))
			})
			must(t, "events", "remove", "replica.tally", "--ns", ns)
			must(t, "events", "remove", "replica.tally.snapshots", "--ns", ns)
			stop = serveTally(t, ns, primary)
			total = must(t, "call", "PYRONAME:tally", "total", "--ns", ns)
			if err := stop(); err != nil || strings.TrimSpace(total) != "0" {
				t.Errorf("got the total %q and %v, want 0", total, err)
			}
		})
	}
}
