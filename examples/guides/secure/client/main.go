// Command client calls the secure bank, with the certificate of a user.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"path/filepath"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/certs"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

var (
	pki   = flag.String("pki", "pki", "directory of the certificates")
	nodes = flag.String("nodes", "localhost:7100,localhost:7200,localhost:7300", "addresses of the nodes")
	user  = flag.String("user", "joe", "name of the certificate")
)

func main() {
	flag.Parse()
	if err := run(context.Background()); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context) error {
	files, err := certs.Open(certs.Options{
		Cert: filepath.Join(*pki, *user+".pem"),
		Key:  filepath.Join(*pki, *user+".key"),
		CA:   filepath.Join(*pki, "ca.pem"),
	})
	if err != nil {
		return err
	}
	secure := core.ProxyOptions{TLSSource: files.Config}

	ns, err := naming.NewClient(strings.Split(*nodes, ","), naming.ClientOptions{Proxy: secure})
	if err != nil {
		return err
	}
	defer ns.Close()
	bank := failover.New("bank", ns, failover.Options{Proxy: secure}) // it does not inherit TLS from ns
	defer bank.Close()

	var reply string
	if err := bank.Call(ctx, "deposit", &reply, 10); err != nil {
		return err
	}
	fmt.Println(reply)

	err = bank.Call(ctx, "freeze", &reply, "guido")
	if errors.Is(err, python.PermissionError) {
		fmt.Println("denied:", err)
		return nil
	}
	if err != nil {
		return err
	}
	fmt.Println(reply)
	return nil
}
