package main

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/internal/client/servertoken"
)

// TestJoinHidesSecret checks that "ns join" asks for a server's contracts with a token alone.
func TestJoinHidesSecret(t *testing.T) {
	t.Parallel()
	const secret = "0123456789abcdef0123456789abcdef"
	validate := func(ctx context.Context, handshake any) (any, error) {
		if handshake == secret {
			t.Error("the object server got the secret")
		}
		_, token := servertoken.Presented(ctx)
		if token == "" {
			return nil, errors.New("no token")
		}
		return "hello", nil
	}
	d, err := core.Listen("127.0.0.1:0", core.DaemonOptions{ValidateHandshake: validate})
	if err != nil {
		t.Fatal(err)
	}
	serveUntilEnd(t, d)
	uri, err := d.Register("till", &expose.Servant{Class: "Till", Methods: []expose.Method{{
		Name: "total", Contract: expose.ReadOnly, Func: func(context.Context, []any) (any, error) { return 0, nil },
	}}}, expose.Options{})
	if err != nil {
		t.Fatal(err)
	}
	e := &env.Env{Security: env.Security{SecretFile: filepath.Join(t.TempDir(), "secret")}}
	writeFile(t, e.Security.SecretFile, secret)
	for range 10 { // an attempt may time out on a busy machine
		if promises(t.Context(), e, uri, slog.New(slog.DiscardHandler))["total"] == expose.ReadOnly {
			return
		}
	}
	t.Error("got no contract, want that of total")
}

func TestJoinWarnsOfRefusal(t *testing.T) {
	t.Parallel()
	refuse := func(context.Context, any) (any, error) { return nil, errors.New("wrong password") }
	d, err := core.Listen("127.0.0.1:0", core.DaemonOptions{ValidateHandshake: refuse})
	if err != nil {
		t.Fatal(err)
	}
	serveUntilEnd(t, d)
	var logged strings.Builder
	log := slog.New(slog.NewTextHandler(&logged, nil))
	for range 10 { // an attempt may time out on a busy machine
		promises(t.Context(), new(env.Env), d.URI("till"), log)
		if strings.Contains(logged.String(), "wrong password") {
			return
		}
	}
	t.Errorf("got the log %q, want a warning with the server's reason", logged.String())
}
