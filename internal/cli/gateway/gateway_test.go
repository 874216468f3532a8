package gateway

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/spf13/pflag"

	"github.com/pyro-cluster/pyro-cluster/acl"
	"github.com/pyro-cluster/pyro-cluster/gateway"
	"github.com/pyro-cluster/pyro-cluster/internal/node/authz"
)

var errUsage = errors.New("wrong usage")

func parse(t *testing.T, args ...string) (gateway.Options, error) {
	t.Helper()
	var f Flags
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	f.Add(flags)
	if err := flags.Parse(args); err != nil {
		t.Fatal(err)
	}
	return f.Options(func(err error, _ string) error { return errors.Join(errUsage, err) })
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
	if opts, err := parse(t, "--gateway-expose", ""); err != nil || opts.Expose != ".*" || opts.CheckKey != nil {
		t.Errorf("all names: got %+v, %v", opts, err)
	}
}

func TestWrongFlags(t *testing.T) {
	t.Parallel()
	for _, args := range [][]string{
		{"--gateway-expose", "("}, {"--gateway-cors", "bank.example"}, {"--gateway-timeout", "0s"},
		{"--gateway-key-file", filepath.Join(t.TempDir(), "none")},
	} {
		if _, err := parse(t, args...); !errors.Is(err, errUsage) {
			t.Errorf("%q: got %v, want wrong usage", args, err)
		}
	}
}

func TestAuthorize(t *testing.T) {
	t.Parallel()
	guard := acl.NewGuard(func() (string, uint64) {
		return `rules:
  - who: anyone
    may: ["lookup:http.*", "call:http.shop.*"]
  - who: joe
    may: [lookup, register, "call:http.bank.balance"]
    may not: "register:http.bank"
  - who: ann
    may: admin
`, 1
	}, acl.GuardOptions{})
	authorize := authz.Authorize(guard)
	for _, tt := range []struct {
		who, object, method string
		may                 bool
	}{
		{"", "http.shop", "order", true},
		{"", "http.bank", "balance", false},
		{"", "http.bank", "$meta", true},
		{"", "bank", "$meta", false},
		{"", "Pyro.NameServer", "list", false}, // which would show all names
		{"joe", "http.bank", "balance", true},
		{"joe", "http.bank", "deposit", false},
		{"joe", "Pyro.NameServer", "list", true},
		{"joe", "Pyro.NameServer", "register", false}, // one name is not his
		{"joe", "Pyro.NameServer", "transact", false},
		{"joe", "Pyro.EventService", "publish", false},
		{"ann", "Pyro.NameServer", "transact", true},
		{"ann", "http.bank", "balance", false},
	} {
		ctx := acl.WithCaller(t.Context(), acl.Caller{Name: tt.who, Address: "10.0.0.7:43078"})
		if err := authorize(ctx, tt.object, tt.method); (err == nil) != tt.may {
			t.Errorf("%q, %s of %s: got %v, want allowed: %v", tt.who, tt.method, tt.object, err, tt.may)
		}
	}
}
