package server

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/gateway"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// TestServicesUnderOtherNames registers the services of a node under other names.  Whoever calls
// them there would have the rights of the node, which passes the calls on.
func TestServicesUnderOtherNames(t *testing.T) {
	t.Parallel()
	cfg := single(t)
	cfg.HTTP.Gateway = &gateway.Options{Expose: `http\.|Pyro\.`}
	node := startNode(t, cfg)
	uri, web, names := node.URI(), strings.TrimPrefix(node.HTTPAddr(), "localhost:"), clientOf(t, node, core.ProxyOptions{})
	ask := func(object, method string) error {
		p := core.NewProxy(python.URI{Protocol: "PYRO", Object: object, Host: uri.Host, Port: uri.Port}, core.ProxyOptions{})
		defer p.Close()
		return p.Call(t.Context(), method, nil)
	}
	for name, method := range map[string]string{"Pyro.Cluster": "nodes", "Pyro.EventService": "topics", "Pyro.NameServer": "count"} {
		check(t, names.Register(t.Context(), "http."+name, node.daemon.URI(name), naming.RegisterOptions{}))
		if err := ask(name, method); err != nil {
			t.Errorf("%s itself: %v", name, err)
		}
		if err := ask("http."+name, method); err == nil || !strings.Contains(err.Error(), "access denied") {
			t.Errorf("%s under another name: got %v, want a refusal", name, err)
		}
		read(t, "http://127.0.0.1:"+web+"/pyro/") // which asks the objects what they offer
		if status, body := read(t, "http://127.0.0.1:"+web+"/pyro/http."+name+"/"+method); status == http.StatusOK || !strings.Contains(body, "access denied") {
			t.Errorf("%s under another name by HTTP: got %d, %s, want a refusal", name, status, body)
		}
	}
	// A site that has pointed its name to this machine gets nothing.
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://127.0.0.1:"+web+"/names", nil)
	if err != nil {
		t.Fatal(err)
	}
	for host, want := range map[string]int{"evil.example:" + web: http.StatusForbidden, "localhost:" + web: http.StatusOK} {
		request.Host = host
		response, err := http.DefaultClient.Do(request)
		if err != nil {
			t.Fatal(err)
		}
		response.Body.Close()
		if response.StatusCode != want {
			t.Errorf("the page of %s: got %s, want %d", host, response.Status, want)
		}
	}
	if status, body := read(t, "http://127.0.0.1:"+web+"/pyro/Pyro.NameServer/count"); status != http.StatusOK {
		t.Errorf("the name server by HTTP: got %d, %s", status, body)
	}
}

func read(t *testing.T, url string) (status int, body string) {
	t.Helper()
	response, err := http.Get(url)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	b, err := io.ReadAll(response.Body)
	if err != nil {
		t.Fatal(err)
	}
	return response.StatusCode, string(b)
}
