package gateway

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/spf13/pflag"

	"github.com/pyro-cluster/pyro-cluster/gateway"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
)

func parse(t *testing.T, args ...string) (gateway.Options, error) {
	t.Helper()
	var f Flags
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	f.Add(flags)
	if err := flags.Parse(args); err != nil {
		t.Fatal(err)
	}
	return f.Options()
}

func TestFlags(t *testing.T) {
	t.Parallel()
	keys := filepath.Join(t.TempDir(), "keys")
	if err := os.WriteFile(keys, []byte("sesame\nsimsim\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	opts, err := parse(t, "--gateway-key-file", keys, "--gateway-cors", "https://a.example,https://b.example")
	if err != nil || opts.Expose != gateway.DefaultExpose || len(opts.Origins) != 2 {
		t.Fatalf("got %+v, %v", opts, err)
	}
	for key, want := range map[string]bool{"sesame": true, "simsim": true, "": false, "sesame\n": false, "open": false} {
		if got := opts.CheckKey(key); got != want {
			t.Errorf("key %q: got %v, want %v", key, got, want)
		}
	}
	if opts, err := parse(t, "--gateway-expose", ".*"); err != nil || opts.Expose != ".*" || opts.CheckKey != nil {
		t.Errorf("all names: got %+v, %v", opts, err)
	}
}

func TestWrongFlags(t *testing.T) {
	t.Parallel()
	for _, args := range [][]string{
		{"--gateway-expose", "("}, {"--gateway-expose", ""}, {"--gateway-cors", "bank.example"}, {"--gateway-timeout", "0s"},
		{"--gateway-key-file", filepath.Join(t.TempDir(), "none")},
	} {
		_, err := parse(t, args...)
		if code, _ := env.Classify(err); code != env.ExitUsage {
			t.Errorf("%q: got %v, want wrong usage", args, err)
		}
	}
}
