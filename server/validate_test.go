package server

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/gateway"
)

func noSecret(context.Context, any) error { return errors.New("no secret is valid") }

func TestValidate(t *testing.T) {
	t.Parallel()
	serving := func(c *tls.Config) func() *tls.Config { return func() *tls.Config { return c } }
	for _, tt := range []struct {
		change      func(*Config)
		field, want string
	}{
		{func(c *Config) { *c = Config{} }, "DataDir", "no Config.DataDir: name a directory"},
		{func(c *Config) { c.Expect = 0 }, "Expect", "neither Config.Expect nor Config.Join"},
		{func(c *Config) { c.Expect = 3 }, "Join", "Config.Expect 3 without Config.Join"},
		{func(c *Config) { c.Name = "a b" }, "Name", `name "a b"`},
		{func(c *Config) { c.Profile = "fast" }, "Profile", `Config.Profile is "fast"`},
		{func(c *Config) { c.LogStore = "bolt" }, "LogStore", "give boltdb or wal"},
		{func(c *Config) { c.NextACL = func() (string, error) { return "", nil } }, "NextACL", "no effect without Config.ACL"},
		{func(c *Config) { c.Host = "localhost:9090" }, "Host", "the port as Config.Port"},
		{func(c *Config) { c.Host = "0.0.0.0" }, "Host", "Config.Advertise"},
		{func(c *Config) { c.Host, c.Secret = "192.0.2.1", noSecret }, "NodeTLS", "give Config.NodeTLS, or Config.Insecure"},
		{func(c *Config) { c.HTTP.Port = -1 }, "HTTP.Port", "Config.HTTP.Port is -1"},
		{func(c *Config) { c.Join = []string{"n1"} }, "Join", "Config.RaftPort"},
		{func(c *Config) { c.PeerService = "peers" }, "PeerService", "host:port"},
		{func(c *Config) { c.Advertise = "n1" }, "RaftPort", "0 cannot be advertised"},
		{func(c *Config) { c.TLS = serving(nil) }, "TLS", "no certificate"},
		{func(c *Config) {
			c.TLS = serving(&tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return nil, nil }})
		}, "TLS", "GetConfigForClient"},
		{func(c *Config) {
			c.TLS = serving(&tls.Config{Certificates: make([]tls.Certificate, 1), ClientAuth: tls.RequireAnyClientCert})
		}, "TLS", "without verifying"},
		{func(c *Config) { c.Limits.MaxRate = -1 }, "Limits.MaxRate", "is -1"},
		{func(c *Config) { c.Backup = &BackupConfig{Keep: 3} }, "Backup.Dir", "no Config.Backup.Dir"},
		{func(c *Config) { c.Backup = &BackupConfig{Dir: "b", Interval: time.Second} }, "Backup.Interval", "is 1s"},
		{func(c *Config) { c.HTTP.Gateway = &gateway.Options{Expose: "("} }, "HTTP.Gateway", "Config.HTTP.Gateway: "},
		{func(c *Config) { c.HTTP.Gateway = &gateway.Options{Proxy: core.ProxyOptions{Handshake: "x"}} }, "HTTP.Gateway", "leave them to the node"},
	} {
		cfg := single(t)
		tt.change(&cfg)
		_, err := New(cfg)
		if e, ok := errors.AsType[*ConfigError](err); !ok || e.Field != tt.field || !strings.Contains(err.Error(), tt.want) || strings.Contains(err.Error(), "--") {
			t.Errorf("got %v, want an error of field %s with %q", err, tt.field, tt.want)
		}
	}
}

func TestNodeOnANetworkMustAuthenticateClients(t *testing.T) {
	t.Parallel()
	serving := func(clients tls.ClientAuthType) func() *tls.Config {
		return func() *tls.Config { return &tls.Config{Certificates: make([]tls.Certificate, 1), ClientAuth: clients} }
	}
	mutual := serving(tls.RequireAndVerifyClientCert)
	for _, tt := range []struct {
		name    string
		change  func(*Config)
		refused string // the field of the error
	}{
		{"no credentials", func(*Config) {}, "Secret"},
		{"all addresses", func(c *Config) { c.Host, c.Advertise, c.RaftPort = "::", "localhost", 9092 }, "Secret"},
		{"only an ACL", func(c *Config) { c.ACL = "rules: [{who: ann, may: all}]" }, "Secret"},
		{"only encryption", func(c *Config) { c.TLS = serving(tls.NoClientCert) }, "Secret"},
		{"voluntary certificates", func(c *Config) { c.TLS = serving(tls.VerifyClientCertIfGiven) }, "Secret"},
		{"optional TLS", func(c *Config) { c.TLS, c.TLSOptional = mutual, true }, "TLSOptional"},
		{"optional TLS and a secret", func(c *Config) { c.TLS, c.TLSOptional, c.Secret = mutual, true, noSecret }, ""},
		{"certificates", func(c *Config) { c.TLS = mutual }, ""},
		{"a secret", func(c *Config) { c.Secret = noSecret }, ""},
		{"insecure", func(c *Config) { c.Insecure = true }, ""},
		{"loopback", func(c *Config) { c.Host = "127.0.0.2" }, ""},
	} {
		cfg := single(t)
		cfg.Host, cfg.NodeTLS = "192.0.2.1", mutual
		tt.change(&cfg)
		err := cfg.Validate()
		if e, _ := errors.AsType[*ConfigError](err); (err == nil) != (tt.refused == "") || (e != nil && e.Field != tt.refused) {
			t.Errorf("%s: got %v, want an error of the field %q", tt.name, err, tt.refused)
		}
	}
}

func TestPortInUse(t *testing.T) {
	t.Parallel()
	cfg := single(t)
	cfg.DataDir, cfg.HTTP.Port = filepath.Join(cfg.DataDir, "new"), newNode(t, single(t)).URI().Port
	_, err := New(cfg)
	_, isListen := errors.AsType[*net.OpError](err)
	if e, ok := errors.AsType[*ConfigError](err); !ok || e.Field != "HTTP.Port" || !isListen {
		t.Errorf("got %v, want a failure to listen at HTTP.Port", err)
	}
	if _, err := os.Stat(cfg.DataDir); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the data directory: got %v, want none", err)
	}
}
