package main

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"math"
	"net"
	"net/url"
	"os"
	"strconv"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pyro-cluster/pyro-cluster/cluster"
	gatewaycmd "github.com/pyro-cluster/pyro-cluster/cmd/pyro-cluster/gateway"
	"github.com/pyro-cluster/pyro-cluster/cmd/pyro-cluster/outlet"
	"github.com/pyro-cluster/pyro-cluster/cmd/pyro-cluster/settings"
	supportcmd "github.com/pyro-cluster/pyro-cluster/cmd/pyro-cluster/support"
	"github.com/pyro-cluster/pyro-cluster/cmd/pyro-cluster/topics"
	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/certs"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/sdnotify"
	"github.com/pyro-cluster/pyro-cluster/internal/support"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// What --tls and --node-tls say.
const (
	tlsRequired = "required"
	tlsOptional = "optional"
)

const acceptPickleUsage = "accept plain data in pickles from programs with Pyro4; nothing in them is run"

// defaultRemoveDead is long enough for a machine to be restarted.
const defaultRemoveDead = 10 * time.Minute

// defaultReplaceDead is long enough for a machine to be repaired, since a node that was removed
// needs an empty directory to come back.
const defaultReplaceDead = time.Hour

// serverFlags are the flags of a node.
type serverFlags struct {
	node        nodeConfig
	profile     string
	consistency string
	logLevel    string
	logFormat   string
	nodeCert    string
	nodeKey     string
	nodeCA      string
	nodeURI     string
	nodeTLS     string
	clientCA    string
	clientTLS   string
	secure      *security
	gateway     gatewaycmd.Flags
	noGateway   bool
	maxMemory   string
}

func newServer(g *globals) *cobra.Command {
	f := &serverFlags{secure: &g.secure, profile: string(cluster.ProfileDefault), logLevel: "info", logFormat: "text", nodeTLS: tlsRequired, clientTLS: tlsRequired}
	cmd := &cobra.Command{
		Use:   "server --data-dir DIR",
		Short: "Run one node",
		Long: `server runs one node of the cluster until it gets SIGTERM or SIGINT; then it drains, hands leadership over and exits with 0.

A new cluster is formed by --expect nodes that find each other through --join, and only if their data directories are empty; later starts
need no other flags and change nothing.  A node with an empty directory and --join alone joins the cluster that it finds.

With --tls-cert and --tls-key clients connect by TLS, with --tls-client-ca they need a certificate of that authority.  --tls-ca is for those whom the
node connects to (members of groups, callbacks of subscribers): they speak TLS then.  Files that change are read again.  See docs/security.md.

Nodes let in only those whose certificate (--node-cert) was made for a node: it has the URI of --node-uri as subjectAltName.  --node-tls optional and
--tls optional are for the time in which nodes, or clients, of a running cluster change from plain TCP to TLS, or back.

It prints "URI = ..." when clients are served and "ready" when it has caught up with a leader.  The log goes to stderr.`,
		Example: `  # a cluster of one
  pyro-cluster server --data-dir /var/lib/pyro-cluster --expect 1

  # one of three; the same command with another --host on the other two
  pyro-cluster server --data-dir /var/lib/pyro-cluster --host n1.example.org --expect 3 \
      --join n1.example.org:9092,n2.example.org:9092,n3.example.org:9092 \
      --node-cert n1.pem --node-key n1.key --node-ca ca.pem`,
		Args:   exactly(),
		PreRun: func(cmd *cobra.Command, _ []string) { f.followPorts(cmd.Flags()) },
		RunE: func(cmd *cobra.Command, _ []string) error {
			defer asService(cmd)()
			cfg, err := f.config(cmd)
			if err != nil {
				return err
			}
			if g.mode == settings.Check {
				_, err := fmt.Fprintln(cmd.OutOrStdout(), "a node can start with these settings")
				return err
			}
			cfg.service = sdnotify.Service(g.env.variables["NOTIFY_SOCKET"])
			cfg.traces = g.traces.LogTo(cfg.log)
			return runServer(cmd, cfg)
		},
	}
	f.add(cmd)
	return without(cmd, "ns", "output", "timeout")
}

func (f *serverFlags) add(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.String("config", "", "YAML `file` with settings: names of these flags as keys.  Flags and variables count more.  Without --data-dir it is "+nodeFile+", if that exists")
	flags.StringVar(&f.node.dataDir, "data-dir", "", "`directory` of the node's log and snapshots (required)")
	flags.StringVar(&f.node.name, "name", "", "`name` for people, beside the id that the node gives itself; no two nodes may have the same")
	flags.StringVar(&f.node.host, "host", "localhost", "`host` to bind and to advertise")
	flags.IntVar(&f.node.port, "port", python.DefaultPort, "TCP port for Pyro clients; 0 picks one.  The other ports follow it unless they are given")
	flags.IntVar(&f.node.udpPort, "udp-port", 9091, "UDP port for broadcast lookups, --port + 1; 0 turns them off, as does a loopback --host unless this flag is given")
	flags.IntVar(&f.node.raftPort, "raft-port", 9092, "TCP port for the other nodes, --port + 2; 0 picks one")
	flags.IntVar(&f.node.httpPort, "http-port", 9093, "TCP port for /livez, /readyz, /metrics and calls by HTTP, --port + 3; 0 turns it off")
	flags.BoolVar(&f.node.pprof, "pprof", false, "serve profiles of the program under /debug/pprof on --http-port")
	flags.IntVar(&f.node.expect, "expect", 0, "`number` of fresh nodes that form a new cluster")
	flags.StringSliceVar(&f.node.join, "join", nil, "nodes to look for, `host:raftport,...`; the own address may be among them")
	flags.StringVar(&f.node.advertise, "advertise", "", "`host[:port]` under which clients reach this node, if not --host")
	flags.StringVar(&f.node.raftAdvertise, "raft-advertise", "", "`host[:port]` under which the other nodes reach this one, if not that of --advertise")
	flags.DurationVar(&f.node.removeDead, "remove-dead", defaultRemoveDead, "`how long` members of groups that have no id of their own may be dead before they are taken out; 0 keeps them.  The leader's counts: give all nodes the same")
	flags.StringVar(&f.node.auditLog, "audit-log", "", "`file` for who changed what and who was refused, as JSON lines in which a missing one shows (pyro-cluster audit)")
	flags.StringVar(&f.node.backupDir, "backup-dir", "", "`directory` in which the node saves backups from time to time; nodes may share one")
	flags.DurationVar(&f.node.backupEvery, "backup-every", time.Hour, "`how often` it saves one")
	flags.IntVar(&f.node.backupKeep, "backup-keep", 24, "`number` of backups to keep in --backup-dir; fewer if the disk has no room for the next")
	flags.BoolVar(&f.node.backupNoEvents, "backup-no-events", false, "leave the events of durable topics out of them, and so the state of replicated objects")
	flags.DurationVar(&f.node.replaceDead, "replace-dead", defaultReplaceDead, "`how long` a node may be dead before the leader removes it, which needs a live node that has taken its place; 0 keeps it")
	flags.BoolVar(&f.node.replaceDeadDryRun, "replace-dead-dry-run", false, "only log which dead node would be removed")
	flags.DurationVar(&f.node.autoclean, "autoclean", 0, "`how often` to look for names whose server has been out of reach for 20s, and remove them (Pyro5's NS_AUTOCLEAN); 0 never does")
	flags.Var(&enum{&f.profile, []string{"lan", "default", "wan"}}, "profile", "time-outs for nodes in one network, in between, or far apart")
	flags.StringVar(&f.consistency, "consistency", "linearizable", "for clients that do not choose, "+consistencyUsage)
	flags.StringArrayVar(&f.node.route, "route", nil, "send stock clients that look up names with this `prefix` to this node, which passes their calls on to a live member; '' means all names.  Repeatable")
	flags.BoolVar(&f.node.noRouter, "no-router", false, "pass no calls on to other servers; by default clients can call every registered name at this node")
	f.gateway.Add(flags)
	flags.BoolVar(&f.noGateway, "no-gateway", false, "serve no objects by HTTP; by default those whose names match --gateway-expose can be called on --http-port")
	flags.BoolVar(&f.node.insecure, "insecure", false, "allow plain TCP between nodes of different machines")
	flags.IntVar(&f.node.clients.MaxConnections, "max-connections", defaultMaxConnections, "`number` of clients' connections that the node takes, and an eighth more for clients that have few")
	flags.IntVar(&f.node.clients.MaxConnectionsPerClient, "max-connections-per-client", 0, "`number` of connections that one client may have; 0 means as many as there are.  All programs of a host are one client, unless their handshakes name them")
	flags.IntVar(&f.node.clients.MaxRate, "max-rate", 0, "`number` of calls a second that one client may make: more of them have to wait; 0 means any number")
	flags.IntVar(&f.node.clients.MaxCallsPerClient, "max-calls-per-client", defaultMaxCalls, "`number` of calls of one client that may run at once on connections that calls share: more of them have to wait")
	flags.StringVar(&f.maxMemory, "max-memory-per-client", "512MiB", "`size` that the large requests of one client may have together until they are answered: more of them have to wait")
	flags.DurationVar(&f.node.clients.PollTime, "poll-time", 50*time.Microsecond, "`time` for which the node polls for the next request of a busy client before it sleeps, and with other nodes for its linearizable reads: answers come sooner, and take more processor time; 0 turns it off")
	flags.BoolVar(&f.node.clients.AcceptPickle, "accept-pickle", false, acceptPickleUsage)
	flags.StringVar(&f.nodeCert, "node-cert", "", "PEM `file` with this node's certificate, for mutual TLS between nodes")
	flags.StringVar(&f.nodeKey, "node-key", "", "PEM `file` with the key of --node-cert")
	flags.StringVar(&f.nodeCA, "node-ca", "", "PEM `file` with the authority that signed the certificates of all nodes")
	flags.StringVar(&f.nodeURI, "node-uri", cluster.DefaultNodeURI, "`URI` that certificates of nodes have as subjectAltName; nobody else is let in among the nodes")
	flags.Var(&enum{&f.nodeTLS, []string{tlsRequired, tlsOptional}}, "node-tls", "optional also takes nodes without TLS, to switch it on or off in a running cluster")
	flags.StringVar(&f.clientCA, "tls-client-ca", "", "PEM `file` or directory with the authorities that sign certificates of clients, who need one then")
	flags.Var(&enum{&f.clientTLS, []string{tlsRequired, tlsOptional}}, "tls", "optional also takes clients without TLS, who then need no certificate, until all have changed over")
	flags.Var(&enum{&f.logLevel, []string{"debug", "info", "warn", "error"}}, "log-level", "the least that is logged")
	flags.Var(&enum{&f.logFormat, []string{"text", "json"}}, "log-format", "how it is logged")
}

// followPorts sets the ports that were not given, which depend on others.
func (f *serverFlags) followPorts(flags *pflag.FlagSet) {
	n := &f.node
	fixed := hasFixedPorts(n.dataDir)
	for i, other := range []struct {
		flag string
		port *int
	}{{"udp-port", &n.udpPort}, {"raft-port", &n.raftPort}, {"http-port", &n.httpPort}} {
		switch {
		case n.port == 0 || flags.Changed(other.flag):
		case fixed:
			setOrigin(flags.Lookup(other.flag), "--data-dir")
		default:
			*other.port = n.port + 1 + i
			setOrigin(flags.Lookup(other.flag), "--port")
		}
	}
	if isLoopback(n.host) && !flags.Changed("udp-port") {
		n.udpPort = 0
		setOrigin(flags.Lookup("udp-port"), "--host")
	}
}

// config checks the flags, and completes what depends on others.
func (f *serverFlags) config(cmd *cobra.Command) (nodeConfig, error) {
	cfg := f.node
	cfg.profile = cluster.Profile(f.profile)
	var err error
	if cfg.consistency, err = parseConsistency(f.consistency); err != nil {
		return cfg, err
	}
	memory, err := topics.ParseSize(f.maxMemory)
	if err != nil || memory < 1 || memory > math.MaxInt {
		return cfg, usageError(fmt.Errorf("--max-memory-per-client is %q", f.maxMemory), "write it as 500MB or 2GiB")
	}
	cfg.clients.MaxMemoryPerClient = int(memory)
	cfg.support = &support.Node{Log: new(support.Tail), Settings: supportcmd.Settings(cmd.Flags(), origin)}
	cfg.log = newLogger(cmd.ErrOrStderr(), f.logLevel, f.logFormat, cfg.support.Log)
	if err := f.configSecurity(&cfg); err != nil {
		return cfg, err
	}
	if !f.noGateway {
		f.gateway.Log = cfg.log
		opts, err := f.gateway.Options(usageError)
		if err != nil {
			return cfg, err
		}
		cfg.gateway = &opts
	}
	return cfg, cfg.validate()
}

// configSecurity reads the files for TLS, and the secret.
func (f *serverFlags) configSecurity(cfg *nodeConfig) (err error) {
	if cfg.tls, err = f.readNodeTLS(cfg.log); err != nil {
		return err
	}
	cfg.nodeURI, cfg.tlsOptional = f.nodeURI, f.nodeTLS == tlsOptional
	if cfg.tls == nil && cfg.tlsOptional {
		return usageError(errors.New("--node-tls optional without certificates"), "give --node-cert, --node-key and --node-ca")
	}
	if cfg.authn.Secret, err = f.secure.server(f.clientCA, cfg.log, &cfg.clients); err != nil {
		return err
	}
	cfg.clients.TLSOptional = f.clientTLS == tlsOptional
	cfg.authn.Certificate = f.clientCA != "" && !cfg.clients.TLSOptional
	if cfg.clients.TLS == nil && cfg.clients.TLSOptional {
		return usageError(errors.New("--tls optional without a certificate"), "give --tls-cert and --tls-key")
	}
	cfg.others.TLSCommonName = f.secure.commonName
	cfg.certificates = f.secure.certificates
	cfg.others.TLSSource, err = f.secure.source(cfg.log)
	return err
}

// validate finds contradictions before anything is bound or written.
func (cfg *nodeConfig) validate() error {
	if cfg.dataDir == "" {
		return usageError(errors.New("no --data-dir"), "name a directory of this node's own for its log")
	}
	if err := cluster.CheckName(cfg.name); err != nil {
		return usageError(fmt.Errorf("--name: %w", err), "")
	}
	if cfg.noRouter && len(cfg.route) > 0 {
		return usageError(errors.New("--route with --no-router"), "leave out one of them")
	}
	ports := []struct {
		flag string
		port int
	}{{"--port", cfg.port}, {"--udp-port", cfg.udpPort}, {"--raft-port", cfg.raftPort}, {"--http-port", cfg.httpPort}}
	for _, p := range ports {
		if p.port < 0 || p.port > 65535 {
			return usageError(fmt.Errorf("%s is %d", p.flag, p.port), "give a port from 0 to 65535")
		}
	}
	if isUnspecified(cfg.host) && cfg.advertise == "" {
		return usageError(fmt.Errorf("--host %q means all addresses, which is none that others could use", cfg.host),
			"say with --advertise under which name this node is reached")
	}
	for _, a := range []struct{ flag, address string }{{"--advertise", cfg.advertise}, {"--raft-advertise", cfg.raftAdvertise}} {
		if err := checkAdvertised(a.flag, a.address); err != nil {
			return err
		}
	}
	if err := cfg.validatePeers(); err != nil {
		return err
	}
	if !cfg.insecure && !isLoopback(cfg.host) {
		switch {
		case cfg.tls == nil:
			return usageError(fmt.Errorf("nodes would talk plain TCP on --host %s", cfg.host), "give --node-cert, --node-key and --node-ca, or --insecure")
		case cfg.tlsOptional:
			return usageError(fmt.Errorf("--node-tls optional allows plain TCP on --host %s", cfg.host), "give --insecure as well until all nodes have TLS")
		}
	}
	if cfg.autoclean != 0 && cfg.autoclean < naming.MinAutoclean {
		return usageError(fmt.Errorf("--autoclean is %v", cfg.autoclean), fmt.Sprintf("give a time of at least %v, or 0 to keep all names", naming.MinAutoclean))
	}
	if cfg.removeDead < 0 {
		return usageError(fmt.Errorf("--remove-dead is %v", cfg.removeDead), "give a time such as 10m, or 0 to keep dead members")
	}
	if cfg.backupEvery < time.Minute {
		return usageError(fmt.Errorf("--backup-every is %v", cfg.backupEvery), "give a minute or more")
	}
	if c := cfg.clients; c.MaxConnections < 1 || c.MaxCallsPerClient < 1 || c.MaxConnectionsPerClient < 0 || c.MaxRate < 0 {
		return usageError(fmt.Errorf("--max-connections is %d, --max-calls-per-client %d, --max-connections-per-client %d, --max-rate %d", c.MaxConnections, c.MaxCallsPerClient, c.MaxConnectionsPerClient, c.MaxRate),
			"give one connection and one call or more, and no negative numbers")
	}
	if cfg.backupKeep < 1 {
		return usageError(fmt.Errorf("--backup-keep is %d", cfg.backupKeep), "keep one or more")
	}
	if cfg.pprof && cfg.httpPort == 0 {
		return usageError(errors.New("--pprof with --http-port 0"), "give a --http-port, which serves the profiles")
	}
	return cfg.validateStart()
}

// validatePeers checks the addresses that nodes use among themselves.
func (cfg *nodeConfig) validatePeers() error {
	distinct := map[string]bool{}
	for _, a := range cfg.join {
		if _, _, err := net.SplitHostPort(a); err != nil || !canBeReached(a) {
			return usageError(fmt.Errorf("--join has %q", a), "give host:port,host:port with the others' --raft-port")
		}
		distinct[a] = true
	}
	if n := len(distinct); cfg.expect > 1 && n >= 2*cfg.expect {
		return usageError(fmt.Errorf("--expect %d of the %d nodes in --join could form two clusters", cfg.expect, n),
			fmt.Sprintf("expect at least %d", n/2+1))
	}
	_, _, err := net.SplitHostPort(cfg.raftAdvertise)
	if cfg.raftPort == 0 && (cfg.raftAdvertise != "" && err != nil || cfg.raftAdvertise == "" && cfg.advertise != "") {
		return usageError(errors.New("--raft-port 0 cannot be advertised"), "give a --raft-port, or a port with --raft-advertise")
	}
	return nil
}

func checkAdvertised(flag, address string) error {
	if address != "" && !canBeReached(address) {
		return usageError(fmt.Errorf("%s is %q", flag, address), "give a host or host:port that others can reach")
	}
	return nil
}

// canBeReached tells whether an address, host or host:port, means something to others.
func canBeReached(address string) bool {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		host, port = address, "1"
	}
	n, err := strconv.Atoi(port)
	return err == nil && n >= 1 && n <= 65535 && !isUnspecified(host)
}

// validateStart refuses what would wait for ever: a node with an empty directory that neither forms
// a cluster nor joins one.
func (cfg *nodeConfig) validateStart() error {
	if cfg.expect < 0 {
		return usageError(fmt.Errorf("--expect is %d", cfg.expect), "give the number of nodes of the new cluster")
	}
	entries, err := os.ReadDir(cfg.dataDir)
	if (err != nil && !errors.Is(err, fs.ErrNotExist)) || len(entries) > 0 {
		return nil // old data knows its cluster; a directory that cannot be read is reported by who needs it
	}
	switch {
	case cfg.expect == 0 && len(cfg.join) == 0:
		return usageError(fmt.Errorf("%s is empty and there is neither --expect nor --join", cfg.dataDir),
			"give --expect 1 for a cluster of one, or the addresses of others with --join")
	case cfg.expect > 1 && len(cfg.join) == 0:
		return usageError(fmt.Errorf("--expect %d without --join", cfg.expect), "name the nodes that form the cluster with --join")
	}
	return nil
}

// runServer runs a node until the command's context ends.
func runServer(cmd *cobra.Command, cfg nodeConfig) error {
	if err := markFixedPorts(cfg.dataDir); err != nil {
		return err
	}
	out := cmd.OutOrStdout()
	cfg.onServe = func(uri python.URI) { fmt.Fprintf(out, "URI = %s\n", uri) } // as pyro5-ns does
	cfg.onReady = func() { fmt.Fprintln(out, "ready") }
	n, err := bindNode(cfg)
	if err != nil {
		return err
	}
	return n.run(cmd.Context())
}

// newLogger returns a logger that writes to w, and the same to copies.
func newLogger(w io.Writer, level, format string, copies ...io.Writer) *slog.Logger {
	var l slog.Level
	if err := l.UnmarshalText([]byte(level)); err != nil {
		panic(err) // the flag allows only slog's words
	}
	opts := &slog.HandlerOptions{Level: l}
	handler := func(w io.Writer) slog.Handler {
		if format == "json" {
			return slog.NewJSONHandler(w, opts)
		}
		return slog.NewTextHandler(w, opts)
	}
	if o, ok := w.(*outlet.Outlet); ok { // a program may read the log: what is said about lost lines has the form of the others
		o.DescribeLost(func(count int) []byte {
			var line bytes.Buffer
			slog.New(handler(&line)).Error("lines of the log were lost: nobody read them, or they could not be written", "count", count)
			return line.Bytes()
		})
	}
	return slog.New(core.NewLogHandler(handler(io.MultiWriter(append([]io.Writer{w}, copies...)...))))
}

// readNodeTLS returns where the configuration for mutual TLS between nodes comes from; nil if there
// are no files.
func (f *serverFlags) readNodeTLS(log *slog.Logger) (func() *tls.Config, error) {
	if f.nodeCert == "" && f.nodeKey == "" && f.nodeCA == "" {
		return nil, nil
	}
	if f.nodeCert == "" || f.nodeKey == "" || f.nodeCA == "" {
		return nil, usageError(errors.New("--node-cert, --node-key and --node-ca belong together"), "give all three or none")
	}
	if u, err := url.Parse(f.nodeURI); err != nil || u.Scheme == "" || u.String() != f.nodeURI {
		return nil, usageError(fmt.Errorf("--node-uri is %q", f.nodeURI), "give a URI such as "+cluster.DefaultNodeURI)
	}
	files, err := tlsFiles("--node-cert, --node-key and --node-ca", certs.Options{
		Cert: f.nodeCert, Key: f.nodeKey, CA: f.nodeCA, Logger: log,
		CheckCert: func(c *x509.Certificate) error { return cluster.CheckNodeCertificate(c, f.nodeURI) },
	})
	if errors.Is(err, cluster.ErrNodeCertificate) {
		return nil, usageError(err, "") // it says what to do
	}
	if err != nil {
		return nil, err
	}
	f.secure.files = append(f.secure.files, certFiles{files, "node-cert", "node-ca"})
	return files.Config, nil
}
