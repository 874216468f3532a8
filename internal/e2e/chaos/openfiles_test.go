package chaos

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
)

// Idle connections beyond a node's limit of open files are refused, and leave it what its disk and
// its probes need.
func TestMoreClientsThanOpenFiles(t *testing.T) {
	const limit = 256
	dir := t.TempDir()
	limited := filepath.Join(dir, "limited")
	if err := os.WriteFile(limited, fmt.Appendf(nil, "#!/bin/sh\nulimit -n %d\nexec '%s' \"$@\"\n", limit, e2e.Program(t)), 0o700); err != nil {
		t.Fatal(err)
	}
	c := start(t, &spawn.Cluster{Program: limited, Dir: dir, Profile: "wan"})
	ctx, cancel := context.WithTimeout(t.Context(), chaosTimeout)
	defer cancel()
	var clients []*events.Client
	for _, address := range c.Addresses() {
		client := connectEvents(t, address)
		defer client.Close()
		if err := client.CreateTopic(ctx, "at"+strconv.Itoa(len(clients)), events.TopicOptions{}); err != nil {
			t.Fatal(err)
		}
		if _, err := client.Latest(ctx, "at0"); err != nil { // readers have connections of their own
			t.Fatal(err)
		}
		clients = append(clients, client)
	}
	web := http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: chaosTimeout}
	for _, address := range c.Addresses() {
		for range 2 * limit {
			idle, err := net.Dial("tcp", address)
			if err != nil {
				t.Fatal(err)
			}
			defer idle.Close()
		}
		host, port, _ := net.SplitHostPort(address)
		number, _ := strconv.Atoi(port)
		response, err := web.Get(fmt.Sprintf("http://%s:%d/livez", host, number+3))
		if err != nil {
			t.Fatalf("the probe of a full node: %v", err)
		}
		response.Body.Close()
	}
	if _, err := clients[0].Append(ctx, "at1", events.NewEvent{Message: "the first, which begins a file"}); err != nil {
		t.Fatal(err)
	}
	for i, client := range clients {
		if _, err := client.Latest(ctx, "at1"); err != nil {
			t.Errorf("node %d does not read the event: %v", i+1, err)
		}
	}
}
