package naming

import (
	"context"
	"log/slog"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// serveOnce serves an object until it is registered, and returns its URI.
func serveOnce(t *testing.T, n *node, opts ServeOptions) (published python.URI, err error) {
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	opts.Nodes = []string{n.address}
	opts.Ready = func(uris map[string]python.URI) {
		published = uris["a"]
		stop()
	}
	err = Serve(ctx, map[string]any{"a": &greeting{}}, opts)
	return published, err
}

func TestServeAdvertisesVariable(t *testing.T) {
	n := startNode(t, newFakeStore())
	t.Setenv("POD_IP", "127.0.0.1")
	t.Setenv("PCLUSTER_SERVE_ADVERTISE", "{ip}.shop.invalid")
	for option, want := range map[string]string{"": "127-0-0-1.shop.invalid", "own.invalid": "own.invalid"} {
		got, err := serveOnce(t, n, ServeOptions{Daemon: core.DaemonOptions{Advertise: option}})
		if err != nil || got.Host != want {
			t.Errorf("with the option %q: got %v, %v, want the host %s", option, got, err, want)
		}
	}

	t.Setenv("POD_IP", "")
	for _, bad := range []string{"{ip}.shop", "{pod}.shop", "http://shop", "shop:http", "shop:70000", "0.0.0.0", ":80"} {
		t.Setenv("PCLUSTER_SERVE_ADVERTISE", bad)
		_, err := serveOnce(t, n, ServeOptions{})
		if err == nil || !strings.Contains(err.Error(), "PCLUSTER_SERVE_ADVERTISE") {
			t.Errorf("%q: got %v, want an error that names the variable", bad, err)
		}
	}
}

func TestAdvertisedPodListensOnItsAddress(t *testing.T) {
	t.Setenv("POD_IP", "fd00::7")
	t.Setenv("PCLUSTER_SERVE_ADVERTISE", "{ip}.shop:80")
	for _, tt := range []struct{ address, listens, advertises string }{
		{"", "[fd00::7]:0", "fd00--7.shop:80"},
		{":7000", ":7000", "fd00--7.shop:80"},
		{"10.0.0.7:7000", "10.0.0.7:7000", "10-0-0-7.shop:80"},
	} {
		opts := ServeOptions{Address: tt.address}
		err := opts.advertiseFromEnv()
		if err != nil || opts.Address != tt.listens || opts.Daemon.Advertise != tt.advertises {
			t.Errorf("%+v: got %q, %q, %v", tt, opts.Address, opts.Daemon.Advertise, err)
		}
	}
}

func TestServeWarnsOfUnknownVariables(t *testing.T) {
	n := startNode(t, newFakeStore())
	for _, tt := range []struct {
		name, value string
		warns       bool
	}{
		{"PCLUSTER_SERVE_ACL", "true", false},
		{"PCLUSTER_SERVE_ACL", "", false},
		{"PCLUSTER_SERVE_ALC", "true", true},
		{"PCLUSTER_SERVE_ACL", "false", false},
		{"PCLUSTER_SERVE_HTTP_PORT", "8080", false},
		{"PCLUSTER_SERVE_CLIENT_CERT", "optional", false},
	} {
		t.Run(tt.name+"="+tt.value, func(t *testing.T) {
			t.Setenv(tt.name, tt.value)
			var log strings.Builder
			_, err := serveOnce(t, n, ServeOptions{Client: ClientOptions{Logger: slog.New(slog.NewTextHandler(&log, nil))}})
			if err != nil || strings.Contains(log.String(), tt.name) != tt.warns {
				t.Errorf("got %v, and logged %q", err, &log)
			}
		})
	}
}
