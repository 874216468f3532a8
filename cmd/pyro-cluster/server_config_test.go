package main

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
)

func TestUnusedFlags(t *testing.T) {
	t.Parallel()
	const cors = "--gateway-cors https://bank.example"
	for given, want := range map[string]string{
		cors:                           "",
		"--no-gateway":                 "",
		"--no-gateway " + cors:         "--gateway-cors has no effect, because --no-gateway",
		"--no-gateway --max-crashes 2": "",
		"--no-gateway --no-router --max-crashes 2": "--max-crashes has no effect",
		"--http-port 0 --gateway-timeout 5s":       "--gateway-timeout has no effect, because --http-port 0",
		"--backup-every 1h":                        "--backup-every has no effect",
		"--backup-keep 5":                          "--backup-keep has no effect",
		"--backup-dir saved --backup-keep 5":       "",
	} {
		f := &serverFlags{secure: new(env.Security), profile: "lan", logLevel: "warn", logFormat: "text"}
		var log strings.Builder
		cmd := new(cobra.Command)
		cmd.SetErr(&log)
		f.add(cmd)
		if err := cmd.ParseFlags(append(strings.Fields(given), "--data-dir", t.TempDir(), "--expect", "1")); err != nil {
			t.Fatal(err)
		}
		if _, err := f.config(cmd); err != nil {
			t.Fatalf("%s: %v", given, err)
		}
		warns := log.Len() > 0
		if warns != (want != "") || !strings.Contains(log.String(), want) {
			t.Errorf("%s: the log has %q, want %q", given, log.String(), want)
		}
	}
}
