package server

import (
	"crypto/tls"
	"errors"
	"io/fs"
	"net"
	"os"
	"reflect"
	"slices"
	"strconv"
	"time"

	"github.com/pyro-cluster/pyro-cluster/cluster"
	"github.com/pyro-cluster/pyro-cluster/gateway"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/listener"
	"github.com/pyro-cluster/pyro-cluster/internal/node/conductor"
	"github.com/pyro-cluster/pyro-cluster/naming/nameserver"
)

// The fields that several messages mention.
const (
	fieldDataDir         field = "DataDir"
	fieldExpect          field = "Expect"
	fieldJoin            field = "Join"
	fieldHost            field = "Host"
	fieldPort            field = "Port"
	fieldRaftPort        field = "RaftPort"
	fieldBroadcastPort   field = "BroadcastPort"
	fieldHTTPPort        field = "HTTP.Port"
	fieldAdvertise       field = "Advertise"
	fieldRaftAdvertise   field = "RaftAdvertise"
	fieldTLS             field = "TLS"
	fieldNodeTLS         field = "NodeTLS"
	fieldTLSOptional     field = "TLSOptional"
	fieldNodeTLSOptional field = "NodeTLSOptional"
	fieldSecret          field = "Secret"
	fieldInsecure        field = "Insecure"
)

// Validate reports the first invalid or contradictory value, as a *[ConfigError].  It checks whether
// DataDir is empty, but binds and writes nothing.  [New] calls it.
func (c Config) Validate() error {
	c = c.withDefaults()
	for _, check := range []func() error{
		c.checkIdentity, c.checkAddresses, c.checkPeers, c.checkSecurity, c.checkExposure, c.checkACL, c.checkServices, c.checkLimits, c.checkBackup, c.checkGateway, c.checkBootstrap,
	} {
		if err := check(); err != nil {
			return err
		}
	}
	return nil
}

func (c *Config) checkIdentity() error {
	if c.DataDir == "" {
		return invalid(fieldDataDir, textf("no %s", fieldDataDir), textf("name a directory of this node's own for its log"))
	}
	if err := cluster.CheckName(c.Name); err != nil {
		return &ConfigError{Field: "Name", Err: err}
	}
	if !slices.Contains([]cluster.Profile{"", cluster.ProfileLAN, cluster.ProfileDefault, cluster.ProfileWAN}, c.Profile) {
		return badValue("Profile", string(c.Profile), "give lan, default or wan")
	}
	if c.LogStore.Check() != nil {
		return badValue("LogStore", string(c.LogStore), "give %s or %s", cluster.LogStoreBoltDB, cluster.LogStoreWAL)
	}
	return nil
}

func (c *Config) checkAddresses() error {
	type port struct {
		field  field
		number int
	}
	ports := []port{{fieldPort, c.Port}, {fieldBroadcastPort, c.BroadcastPort}, {fieldRaftPort, c.RaftPort}}
	if c.HTTP != nil {
		ports = append(ports, port{fieldHTTPPort, c.HTTP.Port})
	}
	for _, p := range ports {
		if p.number < 0 || p.number > 65535 {
			return badValue(p.field, p.number, "give a port from 0 to 65535")
		}
	}
	if _, _, err := net.SplitHostPort(c.Host); err == nil {
		return badValue(fieldHost, c.Host, "give the host alone, and the port as %s", fieldPort)
	}
	if isUnspecified(c.Host) && c.Advertise == "" {
		return invalid(fieldHost, textf("%s %q means all addresses, which is none that others could use", fieldHost, c.Host),
			textf("say with %s under which name this node is reached", fieldAdvertise))
	}
	const hint = "give a host or host:port that others can reach"
	if c.Advertise != "" && !isDialable(c.Advertise) {
		return badValue(fieldAdvertise, c.Advertise, hint)
	}
	if c.RaftAdvertise != "" && !isDialable(c.RaftAdvertise) {
		return badValue(fieldRaftAdvertise, c.RaftAdvertise, hint)
	}
	return nil
}

// checkPeers checks the addresses that nodes use among themselves.
func (c *Config) checkPeers() error {
	if c.PeerService != "" {
		if _, _, err := net.SplitHostPort(c.PeerService); err != nil || !isDialable(c.PeerService) {
			return badValue("PeerService", c.PeerService, "give a host:port that leads to the nodes' Raft ports")
		}
	}
	if c.Trial && len(c.Join) > 0 {
		return invalid(fieldJoin, textf("%s is for a single node, but %s names other nodes", field("Trial"), fieldJoin), textf("give an empty %s", fieldJoin))
	}
	distinct := map[string]bool{}
	for _, a := range c.Join {
		if _, _, err := net.SplitHostPort(a); err != nil || !isDialable(a) {
			return invalid(fieldJoin, textf("%s has %q", fieldJoin, a), textf("give host:port,host:port with the others' %s", fieldRaftPort))
		}
		distinct[a] = true
	}
	if n := len(distinct); c.Expect > 1 && n >= 2*c.Expect {
		return invalid(fieldExpect, textf("%s %d of the %d nodes in %s could form two clusters", fieldExpect, c.Expect, n, fieldJoin),
			textf("expect at least %d", n/2+1))
	}
	_, _, noPort := net.SplitHostPort(c.RaftAdvertise)
	if c.RaftPort == 0 && noPort != nil && (c.RaftAdvertise != "" || c.Advertise != "") {
		return invalid(fieldRaftPort, textf("%s 0 cannot be advertised", fieldRaftPort),
			textf("give a %s, or a port with %s", fieldRaftPort, fieldRaftAdvertise))
	}
	return nil
}

// checkExposure refuses a node that would admit strangers from other machines, as clients or as nodes.
// All ports for clients share one policy, so it covers the router, the gateway and the web UI too.
func (c *Config) checkExposure() error {
	if c.Insecure || listener.IsLoopback(c.Host) {
		return nil
	}
	admitsEverybody := !c.policy().Closed()
	switch {
	case admitsEverybody && c.TLSOptional:
		return invalid(fieldTLSOptional, textf("%s admits clients without credentials on %s %s", fieldTLSOptional, fieldHost, c.Host),
			textf("give %s, or give %s until all clients need a certificate", fieldSecret, fieldInsecure))
	case admitsEverybody:
		return invalid(fieldSecret, textf("anybody who reaches %s %s could read and change the cluster's data", fieldHost, c.Host),
			textf("give %s, or a %s that requires client certificates, or %s", fieldSecret, fieldTLS, fieldInsecure))
	case c.NodeTLS == nil:
		return invalid(fieldNodeTLS, textf("nodes would talk plain TCP on %s %s", fieldHost, c.Host), textf("give %s, or %s", fieldNodeTLS, fieldInsecure))
	case c.NodeTLSOptional:
		return invalid(fieldNodeTLSOptional, textf("%s allows plain TCP on %s %s", fieldNodeTLSOptional, fieldHost, c.Host),
			textf("give %s as well until all nodes have TLS", fieldInsecure))
	}
	return nil
}

func (c *Config) checkSecurity() error {
	switch {
	case c.NodeTLSOptional && c.NodeTLS == nil:
		return invalid(fieldNodeTLSOptional, textf("%s without certificates", fieldNodeTLSOptional), textf("give %s", fieldNodeTLS))
	case c.TLSOptional && c.TLS == nil:
		return invalid(fieldTLSOptional, textf("%s without a certificate", fieldTLSOptional), textf("give %s", fieldTLS))
	case c.NodeTLS != nil && c.NodeTLS() == nil:
		return invalid(fieldNodeTLS, textf("%s returns nil", fieldNodeTLS), text{})
	case c.TLS == nil:
		return nil
	}
	// GetConfigForClient could let the HTTP port admit clients that the Pyro port refuses.
	// RequireAnyClientCert would let both ports admit anybody.
	switch t := c.TLS(); {
	case t == nil || (len(t.Certificates) == 0 && t.GetCertificate == nil && t.GetConfigForClient == nil):
		return invalid(fieldTLS, textf("%s returns no certificate", fieldTLS), text{})
	case t.GetConfigForClient != nil:
		return invalid(fieldTLS, textf("%s returns a configuration with GetConfigForClient", fieldTLS), textf("return the configuration for the handshake itself"))
	case t.ClientAuth == tls.RequireAnyClientCert:
		return invalid(fieldTLS, textf("%s requires client certificates without verifying them", fieldTLS), textf("use RequireAndVerifyClientCert"))
	}
	return nil
}

func (c *Config) checkServices() error {
	switch {
	case c.NoRouter && len(c.Route) > 0:
		return invalid("Route", textf("%s with %s", field("Route"), field("NoRouter")), textf("leave out one of them"))
	case c.PrimaryTimeout != 0 && c.PrimaryTimeout < conductor.MinPrimaryTimeout:
		return badValue("PrimaryTimeout", c.PrimaryTimeout, "give a time of at least %v", conductor.MinPrimaryTimeout)
	case c.QuorumWait < 0:
		return badValue("QuorumWait", c.QuorumWait, "give a time such as 10m, or 0 not to wait")
	case c.Autoclean != 0 && c.Autoclean < nameserver.MinAutoclean:
		return badValue("Autoclean", c.Autoclean, "give a time of at least %v, or 0 to keep all names", nameserver.MinAutoclean)
	}
	return nil
}

func (c *Config) checkLimits() error {
	// The largest durable event has to fit in every serializer.
	if size := c.Limits.MaxMessageBytes; size != 0 && (size < 2<<20 || size > 1<<30) {
		return badValue("Limits.MaxMessageBytes", size, "give 2MiB to 1GiB")
	}
	for _, limit := range []struct {
		field field
		value int
	}{
		{"Limits.MaxConnections", c.Limits.MaxConnections},
		{"Limits.MaxConnectionsPerClient", c.Limits.MaxConnectionsPerClient},
		{"Limits.MaxCallsPerClient", c.Limits.MaxCallsPerClient},
		{"Limits.MaxMemoryPerClient", c.Limits.MaxMemoryPerClient},
		{"Limits.MaxRate", c.Limits.MaxRate},
	} {
		if limit.value < 0 {
			return badValue(limit.field, limit.value, "give a number that is not negative")
		}
	}
	return nil
}

func (c *Config) checkBackup() error {
	switch b := c.Backup; {
	case b == nil:
	case b.Dir == "":
		return invalid("Backup.Dir", textf("no %s", field("Backup.Dir")), textf("name a directory for the backups"))
	case b.Interval < time.Minute:
		return badValue("Backup.Interval", b.Interval, "give a minute or more")
	case b.Keep < 1:
		return badValue("Backup.Keep", b.Keep, "keep one or more")
	}
	return nil
}

func (c *Config) checkGateway() error {
	const f field = "HTTP.Gateway"
	if c.HTTP == nil || c.HTTP.Gateway == nil {
		return nil
	}
	g := *c.HTTP.Gateway
	if g.Authorize != nil || g.Allowed != nil || g.OnBehalf != nil || g.Observer != nil || !reflect.ValueOf(g.Proxy).IsZero() {
		return invalid(f, textf("%s sets Authorize, Allowed, OnBehalf, Observer or Proxy", f), textf("leave them to the node, which applies the cluster's ACL"))
	}
	if _, err := gateway.New(nil, g); err != nil {
		return &ConfigError{Field: string(f), Err: err}
	}
	return nil
}

// checkBootstrap refuses a node that would wait forever: its directory is empty, and it can neither
// bootstrap a cluster nor join one.
func (c *Config) checkBootstrap() error {
	if c.Expect < 0 {
		return badValue(fieldExpect, c.Expect, "give the number of nodes of the new cluster")
	}
	if c.hasData() {
		return nil // existing data knows its cluster
	}
	switch {
	case c.Expect == 0 && len(c.Join) == 0:
		return invalid(fieldExpect, textf("%s is empty and there is neither %s nor %s", c.DataDir, fieldExpect, fieldJoin),
			textf("give %s 1 for a cluster of one, or the addresses of others with %s", fieldExpect, fieldJoin))
	case c.Expect > 1 && len(c.Join) == 0:
		return invalid(fieldJoin, textf("%s %d without %s", fieldExpect, c.Expect, fieldJoin), textf("name the nodes that form the cluster with %s", fieldJoin))
	}
	return nil
}

// hasData reports whether DataDir has any files.  An unreadable directory counts too, and Run reports it.
func (c *Config) hasData() bool {
	entries, err := os.ReadDir(c.DataDir)
	return (err != nil && !errors.Is(err, fs.ErrNotExist)) || len(entries) > 0
}

// isDialable reports whether others can connect to an address, which is a host or host:port.
func isDialable(address string) bool {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		host, port = address, "1"
	}
	n, err := strconv.Atoi(port)
	return err == nil && n >= 1 && n <= 65535 && !isUnspecified(host)
}

// isUnspecified reports whether host is a wildcard address.
func isUnspecified(host string) bool {
	ip := net.ParseIP(host)
	return host == "" || (ip != nil && ip.IsUnspecified())
}
