// Command proxy is the Go server of "make test-proxy".  python/tests/proxy/proxy_server.py is the same in Python.
// Its arguments are the kind (group, pair or session), its name in the journal, the address to listen on, and the
// address to advertise.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// shop records the start of each call in a journal that all servers share.
type shop struct {
	member  string
	journal *os.File
}

// Write takes the seconds that delays has for this member, and returns the member's name.
func (s *shop) Write(call string, delays map[string]int) (string, error) {
	if _, err := fmt.Fprintln(s.journal, call, s.member); err != nil {
		return "", err
	}
	time.Sleep(time.Duration(delays[s.member]) * time.Second)
	return s.member, nil
}

// Read differs from Write only in its contract.
func (s *shop) Read(call string, delays map[string]int) (string, error) {
	return s.Write(call, delays)
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	if err := serve(ctx, os.Args[1], os.Args[2], os.Args[3], os.Args[4]); err != nil {
		log.Fatal(err)
	}
}

func serve(ctx context.Context, kind, member, address, advertise string) error {
	journal, err := os.OpenFile("journal", os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return err
	}
	defer journal.Close()

	instance := &shop{member, journal}
	var object any = instance
	if kind == "session" {
		object = &expose.Factory{
			Like: instance,
			Mode: expose.InstanceSession,
			New:  func(context.Context) (any, error) { return instance, nil },
		}
	}
	return naming.Serve(ctx, map[string]any{"shop": object}, naming.ServeOptions{
		Address: address,
		Nodes:   []string{os.Getenv("PCLUSTER_NS")},
		Daemon:  core.DaemonOptions{Advertise: advertise},
		Object:  expose.Options{Contracts: map[string]expose.Contract{"read": expose.ReadOnly}},
		Group:   &naming.JoinOptions{Primary: kind == "pair"},
		// The lease outlasts the test, because its expiry would hide that a failure was not detected.
		TTL:             5 * time.Minute,
		ShutdownTimeout: 30 * time.Second,
		Ready:           func(map[string]python.URI) { log.Print("shop: ready") },
	})
}
