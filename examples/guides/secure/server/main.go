// Command server serves a bank behind mutual TLS, and enforces the cluster's ACL.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/certs"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

var (
	pki     = flag.String("pki", "pki", "directory of the certificates")
	nodes   = flag.String("nodes", "localhost:7100,localhost:7200,localhost:7300", "addresses of the nodes")
	address = flag.String("address", "localhost:7000", "host and port at which clients reach this server")
)

// Bank tells its callers who they are.
type Bank struct{}

func (Bank) Deposit(ctx context.Context, amount int) string {
	return fmt.Sprintf("%s has deposited %d", core.CallInfoFrom(ctx).Principal, amount)
}

func (Bank) Freeze(ctx context.Context, account string) string {
	return fmt.Sprintf("%s has frozen the account of %s", core.CallInfoFrom(ctx).Principal, account)
}

func main() {
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	if err := run(ctx); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context) error {
	files, err := certs.Open(certs.Options{
		Cert: filepath.Join(*pki, "bank.pem"),
		Key:  filepath.Join(*pki, "bank.key"),
		CA:   filepath.Join(*pki, "ca.pem"),
	})
	if err != nil {
		return err
	}

	return naming.Serve(ctx, map[string]any{"bank": Bank{}}, naming.ServeOptions{
		Nodes:   strings.Split(*nodes, ","),
		Client:  naming.ClientOptions{Proxy: core.ProxyOptions{TLSSource: files.Config}},
		Address: *address,
		Daemon:  core.DaemonOptions{Advertise: *address, TLS: files.Server()},
		Group:   &naming.JoinOptions{},
		Ready:   func(uris map[string]python.URI) { fmt.Println("serving", uris["bank"]) },
	})
}
