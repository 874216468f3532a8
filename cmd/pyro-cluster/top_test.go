package main

import (
	"context"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"net/http"

	"github.com/pyro-cluster/pyro-cluster/core/auth"
	"github.com/pyro-cluster/pyro-cluster/server"
	"github.com/pyro-cluster/pyro-cluster/server/servertest"
)

// TestTopSendsCredentials: a node with secrets shows anonymous scrapers pseudonyms in place of names.
func TestTopSendsCredentials(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "secret")
	writeFile(t, file, secretOf("joe"))
	secret, err := auth.SecretFile(file)
	if err != nil {
		t.Fatal(err)
	}
	node := servertest.Start(t, 1, func(_ int, cfg *server.Config) { cfg.Secret = secret }).Leader()
	as := func(args ...string) []string { return append(args, "--ns", node.Addr(), "--secret-file", file) }
	replica, uri, err := newReplica("replica", nil)
	if err != nil {
		t.Fatal(err)
	}
	serveUntilEnd(t, replica)
	must(t, as("ns", "register", "http.merger", uri.String())...)

	// top shows only what is called between two scrapes.
	url := "http://" + secretOf("joe") + "@" + node.HTTPAddr() + "/pyro/http.merger/who"
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	ctx, stop := context.WithCancel(t.Context())
	var calling sync.WaitGroup
	defer calling.Wait()
	defer stop()
	calling.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(5 * time.Millisecond) {
			if r, err := client.Get(url); err == nil {
				r.Body.Close()
			}
		}
	})
	eventually(t, "top with the routed name", "", func() string {
		if got := must(t, as("top", "--once", "--every", "100ms")...); !strings.Contains(got, "merger") || strings.Contains(got, "hidden-") {
			return got
		}
		return ""
	})
}
