package interop

import (
	"encoding/json"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/auth"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/naming"
	"github.com/pyro-cluster/pyro-cluster/replica"
	"github.com/pyro-cluster/pyro-cluster/server"
	"github.com/pyro-cluster/pyro-cluster/server/servertest"
)

type vault struct{ Withdrawals int }

func (v *vault) Withdraw() int {
	v.Withdrawals++
	return v.Withdrawals
}

func (v *vault) Snapshot() ([]byte, error) { return json.Marshal(v) }
func (v *vault) Restore(data []byte) error { return json.Unmarshal(data, v) }

// serveGoVaults serves a vault in each way that Go has, with default settings.
func serveGoVaults(t *testing.T, nodes []string, client naming.ClientOptions) (uris []python.URI) {
	for name, serve := range map[string]func(name string, opts naming.ServeOptions) error{
		"http.go": func(name string, opts naming.ServeOptions) error {
			return naming.Serve(t.Context(), map[string]any{name: new(vault)}, opts)
		},
		"http.active": func(name string, opts naming.ServeOptions) error {
			return replica.Serve(t.Context(), name, new(vault), replica.Options{ServeOptions: opts})
		},
		"http.primary": func(name string, opts naming.ServeOptions) error {
			return replica.Serve(t.Context(), name, new(vault), replica.Options{ServeOptions: opts, Primary: true})
		},
	} {
		ready, served := make(chan python.URI, 1), make(chan error, 1)
		opts := naming.ServeOptions{Nodes: nodes, Client: client, Ready: func(all map[string]python.URI) { ready <- all[name] }}
		go func() { served <- serve(name, opts) }()
		select {
		case uri := <-ready:
			uris = append(uris, uri)
			t.Cleanup(func() { <-served })
		case err := <-served:
			t.Fatal(err)
		}
	}
	return uris
}

// TestStrangerFindsNoWayIn starts a cluster whose only setting is its secrets.
func TestStrangerFindsNoWayIn(t *testing.T) {
	t.Parallel()
	const secret = "ann:0123456789abcdef"
	file := filepath.Join(t.TempDir(), "secrets")
	if err := os.WriteFile(file, []byte(secret), 0o600); err != nil {
		t.Fatal(err)
	}
	secrets, err := auth.SecretFile(file)
	if err != nil {
		t.Fatal(err)
	}
	node := servertest.Start(t, 1, func(_ int, cfg *server.Config) { cfg.Secret = secrets }).Nodes()[0]
	asUser := naming.ClientOptions{Proxy: core.ProxyOptions{Handshake: secret}}
	vaults := serveGoVaults(t, []string{node.Addr()}, asUser)
	program := start(t, []string{"PCLUSTER_NS=" + node.Addr(), "PCLUSTER_SECRET_FILE=" + file}, "vaults.py")
	for range 3 {
		vaults = append(vaults, parseURI(t, program.expect(t, "serving")))
	}
	atNode := func(object string) python.URI { return parseURI(t, "PYRO:"+object+"@"+node.Addr()) }

	guesser, err := naming.NewClient([]string{node.Addr()}, naming.ClientOptions{Proxy: core.ProxyOptions{Handshake: secret + "x"}})
	if err != nil {
		t.Fatal(err)
	}
	defer guesser.Close()
	for who, opts := range map[string]core.ProxyOptions{
		"no secret":      {},
		"a stock client": {Plain: true, Serializer: "serpent"},
		"a wrong secret": {Handshake: secret + "x"},
		"a wrong token":  {ServerToken: guesser.ServerToken},
	} {
		wantRefusal := func(uri python.URI, method string) {
			p := core.NewProxy(uri, opts)
			defer p.Close()
			err := p.Call(patient(t), method, nil)
			if !errors.Is(err, core.ErrNotAdmitted) && !errors.Is(err, python.PermissionError) && !errors.Is(err, python.SecurityError) {
				t.Errorf("%s, %s of %s: got %v", who, method, uri, err)
			}
		}
		for object, method := range map[string]string{
			"Pyro.NameServer": "list", "Pyro.Cluster": "backup", "Pyro.EventService": "subscription_problems",
			"Pyro.Replicator": "list", "Pyro.Daemon": "registered",
		} {
			wantRefusal(atNode(object), method)
		}
		for _, uri := range vaults {
			wantRefusal(uri, "withdraw")
			wantRefusal(atNode(uri.Object), "withdraw")
		}
	}

	pages := []string{"/names", "/name?name=http.go", "/services", "/locks", "/events", "/calls", "/debug/pprof/", "/pyro/"}
	for _, uri := range vaults {
		pages = append(pages, "/pyro/"+uri.Object+"/withdraw")
	}
	for _, page := range pages {
		if a := ask(t, http.MethodGet, "http://"+node.HTTPAddr()+page, nil, ""); a.status != http.StatusForbidden {
			t.Errorf("%s: status %d", page, a.status)
		}
	}
	for _, page := range []string{"/", "/metrics", "/readyz"} { // These are public.
		a := ask(t, http.MethodGet, "http://"+node.HTTPAddr()+page, nil, "")
		for _, uri := range vaults {
			if a.status != http.StatusOK || strings.Contains(string(a.body), uri.Object) {
				t.Errorf("%s has status %d, or shows the name %s", page, a.status, uri.Object)
			}
		}
	}

	// No stranger's call has run, and a user gets in directly, through the router and through the gateway.
	names, err := naming.NewClient([]string{node.Addr()}, asUser)
	if err != nil {
		t.Fatal(err)
	}
	defer names.Close()
	for _, uri := range vaults {
		group, routed := failover.New(uri.Object, names, failover.Options{}), core.NewProxy(atNode(uri.Object), asUser.Proxy)
		var first, second int
		err := errors.Join(group.Call(patient(t), "withdraw", &first), routed.Call(patient(t), "withdraw", &second), group.Close(), routed.Close())
		third := ask(t, http.MethodGet, "http://"+node.HTTPAddr()+"/pyro/"+uri.Object+"/withdraw", map[string]string{"Authorization": "Bearer " + secret}, "")
		if err != nil || first != 1 || second != 2 || strings.TrimSpace(string(third.body)) != "3" {
			t.Errorf("%s: got %d, %d and %s, %v", uri.Object, first, second, third.body, err)
		}
	}
}
