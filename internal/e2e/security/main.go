// Command security is the Go server of "make test-security" and "make soak", written as docs/go-security.md says.
// Its arguments are the kind (group or replicated), the object's name, and the address to listen on.
package main

import (
	"bytes"
	"context"
	"log"
	"os"
	"os/signal"
	"strings"
	"sync/atomic"
	"syscall"

	"github.com/pyro-cluster/pyro-cluster/core/certs"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/naming"
	"github.com/pyro-cluster/pyro-cluster/replica"
)

type service struct{}

func (*service) Echo(text string) string   { return text }
func (*service) Snapshot() ([]byte, error) { return []byte("{}"), nil }
func (*service) Restore([]byte) error      { return nil }

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	if err := serve(ctx, os.Args[1], os.Args[2], os.Args[3]); err != nil {
		log.Fatal(err)
	}
}

func serve(ctx context.Context, kind, name, address string) error {
	opts := naming.ServeOptions{Address: address, Nodes: strings.Split(os.Getenv("PCLUSTER_NS"), ","), Group: &naming.JoinOptions{}}
	opts.Ready = func(map[string]python.URI) { log.Printf("%s: ready", name) }
	if err := useTLS(&opts); err != nil {
		return err
	}
	if file := os.Getenv("PCLUSTER_SECRET_FILE"); file != "" {
		opts.Client.Proxy.Credentials = secretIn(file)
	}
	if kind == "replicated" {
		return replica.Serve(ctx, name, new(service), replica.Options{ServeOptions: opts})
	}
	return naming.Serve(ctx, map[string]any{name: new(service)}, opts)
}

// useTLS applies the variables that a Python server reads.
func useTLS(opts *naming.ServeOptions) error {
	files := certs.Options{CA: os.Getenv("PCLUSTER_TLS_CA"), Cert: os.Getenv("PCLUSTER_TLS_CERT"), Key: os.Getenv("PCLUSTER_TLS_KEY")}
	if files.CA == "" {
		return nil
	}
	outgoing, err := certs.Open(files)
	if err != nil {
		return err
	}
	if os.Getenv("PCLUSTER_SERVE_CLIENT_CERT") == "optional" {
		files.CA = ""
	}
	listening, err := certs.Open(files)
	if err != nil {
		return err
	}
	opts.Client.Proxy.TLSSource, opts.Daemon.TLS = outgoing.Config, listening.Server()
	return nil
}

// secretIn reads a file for each connection, and keeps the last secret while that fails.
func secretIn(file string) func(context.Context) (any, error) {
	var last atomic.Value
	return func(context.Context) (any, error) {
		if text, _ := os.ReadFile(file); len(text) > 0 {
			last.Store(string(bytes.TrimSpace(text)))
		}
		return last.Load(), nil
	}
}
