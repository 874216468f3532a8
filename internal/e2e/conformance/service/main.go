// Command service is the test service of the conformance suite.  testdata/service.py is the same in
// Python.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/certs"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/naming"
	"github.com/pyro-cluster/pyro-cluster/replica"
)

var (
	kind    = flag.String("kind", "", "kind of server")
	name    = flag.String("name", "", "name of the object")
	port    = flag.String("port", "0", "port to listen on")
	member  = flag.Int("member", 0, "number of this server in the journal")
	release = flag.Int("version", 1, "version of the service")
	dir     = flag.String("dir", "", "directory of the journal and the gates")

	nodes = strings.Split(os.Getenv("PCLUSTER_NS"), ",")

	client naming.ClientOptions
	daemon core.DaemonOptions
)

func main() {
	flag.Parse()
	if err := loadCertificates(); err != nil {
		log.Fatal(err)
	}
	process, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	// SIGHUP ends only the server, so that the suite sees what it leaves behind in a process that lives on.
	server, cancel := signal.NotifyContext(process, syscall.SIGHUP)
	defer cancel()
	if err := serve(server); err != nil {
		log.Fatal(err)
	}
	fmt.Println("stopped")
	<-process.Done()
}

func loadCertificates() error {
	ca := os.Getenv("PCLUSTER_TLS_CA")
	if ca == "" {
		return nil
	}
	files, err := certs.Open(certs.Options{CA: ca, Cert: os.Getenv("PCLUSTER_TLS_CERT"), Key: os.Getenv("PCLUSTER_TLS_KEY")})
	if err != nil {
		return err
	}
	client.Proxy.TLSSource, daemon.TLS = files.Config, files.Server()
	return nil
}

func serve(ctx context.Context) error {
	opts := naming.ServeOptions{
		Address: "127.0.0.1:" + *port,
		Nodes:   nodes,
		Client:  client,
		Daemon:  daemon,
		Group:   &naming.JoinOptions{NewContract: true},
		Health:  health,
		Ready:   func(map[string]python.URI) { fmt.Println("ready") },
		Object: expose.Options{
			Serial:    *kind == "go-serial",
			Oneway:    []string{"notify"},
			Contracts: map[string]expose.Contract{"read": expose.ReadOnly, "kept": expose.ReadOnly, "echo": expose.ReadOnly},
		},
	}
	var object replica.Object = new(version2)
	if *release == 1 {
		object = new(version1)
		opts.Object.Contracts["changed"] = expose.ReadOnly
	}
	if *kind == "go-active" || *kind == "go-primary" {
		return replica.Serve(ctx, *name, object, replica.Options{ServeOptions: opts, Primary: *kind == "go-primary"})
	}
	return naming.Serve(ctx, map[string]any{*name: object}, opts)
}
