package gateway

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/simnet"
)

func TestStreamThatBreaksOffHasBegun(t *testing.T) {
	w := newTestbed(t, Options{})
	group, err := w.Group(t.Context(), "http.shop")
	if err != nil {
		t.Fatal(err)
	}
	proxy := core.NewProxy(group.Members[0].URI, core.ProxyOptions{})
	var items core.Stream
	if err := proxy.Call(t.Context(), "count", &items, 2); err != nil {
		t.Fatal(err)
	}
	proxy.Close()
	_, err = (&request{timeout: time.Minute}).next(t.Context(), &items)
	if status, e := failure(err); status != http.StatusBadGateway || e.Attributes["outcome"] != "unknown" {
		t.Errorf("got %d, %v, want an unknown outcome", status, e)
	}
}

// The write timeout is for a client that does not read, and not for an iterator that pauses.
func TestStreamOutlastsPauses(t *testing.T) {
	for name, isHTTP2 := range map[string]bool{"HTTP1": false, "HTTP2": true} {
		for f, want := range map[format]string{asLines: "1\n1\n", asJSON: "[1, 1]", asEvents: "data: null\n\n"} {
			t.Run(name+" "+formats[f].media, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					body, err := fetchSimulated(t, isHTTP2, func(w http.ResponseWriter, _ *http.Request) {
						out := newItemWriter(w, f)
						defer out.stop()
						for range 2 {
							out.item([]byte("1"))
							time.Sleep(writeTimeout + time.Second)
						}
						out.end()
					})
					if err != nil || !strings.HasSuffix(body, want) {
						t.Errorf("got %q, %v, want a body that ends with %q", body, err, want)
					}
				})
			})
		}
	}
}

// fetchSimulated returns the body with which a handler answers over a simulated network.
func fetchSimulated(t *testing.T, isHTTP2 bool, handler http.HandlerFunc) (string, error) {
	var protocols http.Protocols
	protocols.SetHTTP1(!isHTTP2)
	protocols.SetUnencryptedHTTP2(isHTTP2)
	machine := simnet.New(1, time.Millisecond).Start("gateway")
	defer machine.Kill()
	listener, err := machine.Listen(t.Context(), "gateway:80")
	if err != nil {
		return "", err
	}
	server := http.Server{Handler: handler, Protocols: &protocols}
	go server.Serve(listener)
	defer server.Shutdown(t.Context())
	client := http.Client{Transport: &http.Transport{DialContext: machine.Dial, Protocols: &protocols}}
	resp, err := client.Get("http://gateway/")
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	return string(body), err
}
