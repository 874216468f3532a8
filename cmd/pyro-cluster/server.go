package main

import (
	"context"
	"fmt"
	"net"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pyro-cluster/pyro-cluster/cluster"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/listener"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/openfiles"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	gatewaycmd "github.com/pyro-cluster/pyro-cluster/internal/cli/gateway"
	"github.com/pyro-cluster/pyro-cluster/internal/node/conductor"
	"github.com/pyro-cluster/pyro-cluster/internal/node/memory"
	"github.com/pyro-cluster/pyro-cluster/server"
)

// The values of --tls and --node-tls.
const (
	tlsRequired = "required"
	tlsOptional = "optional"
)

const acceptPickleUsage = "accept pickles from Pyro4 programs if they contain plain data; code in a pickle is never run"

// serverFlags are the flags of a node.
type serverFlags struct {
	node        server.Config // what flags set directly
	aclFile     string
	backup      server.BackupConfig
	httpPort    int // 0 disables the port
	pprof       bool
	profile     string
	logStore    string
	consistency string
	logLevel    string
	logFormat   string
	nodeCert    string
	nodeKey     string
	nodeCA      string
	nodeTLS     string
	clientCA    string
	clientTLS   string
	secure      *env.Security
	gateway     gatewaycmd.Flags
	noGateway   bool
	maxMemory   string
	maxMessage  string
}

func newServer(e *env.Env) *cobra.Command {
	f := &serverFlags{secure: &e.Security, profile: string(cluster.ProfileDefault), logLevel: "info", logFormat: "text", nodeTLS: tlsRequired, clientTLS: tlsRequired}
	cmd := &cobra.Command{
		Use:   "server --data-dir DIR",
		Short: "Run one node",
		Long: `server runs one node of the cluster. On SIGTERM or SIGINT it shuts down gracefully: it drains its calls, transfers
leadership and exits with 0.

To bootstrap a new cluster, start the nodes with empty data directories.  Set --expect to the number of nodes, and --join to
their addresses. Later starts do not need either flag. To add a node to an existing cluster, start it with an empty data
directory and with --join but without --expect.

On a --host other than loopback, the node starts only if clients must authenticate (--secret-file or --tls-client-ca) and
the nodes use TLS among themselves (--node-cert), or if you give --insecure.

With --tls-cert and --tls-key, clients connect over TLS. With --tls-client-ca, they also need a certificate from that
CA (mTLS). With --tls-ca, the node uses TLS for its own connections to group members and to subscribers' callbacks.
The node reloads these files when they change. See docs/operate/security.md.

A node accepts a peer only if the peer's certificate (--node-cert) has the URI from --node-uri as a subjectAltName.
To migrate a running cluster from plain TCP to TLS, or back, set --node-tls and --tls to optional.

The node prints "URI = ..." when it starts to accept clients, and "ready" when it has caught up with a leader. It logs
to standard error.`,
		Example: `  # a single-node cluster
  pyro-cluster server --data-dir /var/lib/pyro-cluster --expect 1

  # one of three nodes; run the same command on the other two, each with its own --host
  pyro-cluster server --data-dir /var/lib/pyro-cluster --host n1.example.org --expect 3 \
      --join n1.example.org:9092,n2.example.org:9092,n3.example.org:9092 \
      --node-cert n1.pem --node-key n1.key --node-ca ca.pem \
      --tls-cert n1.pem --tls-key n1.key --tls-client-ca ca.pem --tls-ca ca.pem`,
		Args:   env.Exactly(),
		PreRun: func(cmd *cobra.Command, _ []string) { f.followPorts(cmd.Flags()) },
		RunE: func(cmd *cobra.Command, _ []string) error {
			defer env.AsService(cmd)()
			cfg, err := f.config(cmd)
			if err != nil {
				return err
			}
			warnOfDisabledGuards(e.Machine, cmd, cfg.Logger)
			if e.Mode == env.ModeCheck {
				_, err := fmt.Fprintln(cmd.OutOrStdout(), "a node can start with these settings")
				return err
			}
			cfg.TracerProvider = e.Traces.LogTo(cfg.Logger).Provider()
			return runServer(cmd, cfg)
		},
	}
	f.add(cmd)
	return env.Without(cmd, "ns", "output", "timeout")
}

func (f *serverFlags) add(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.String("config", "", "YAML `file` with settings, whose keys are the names of these flags.  Flags and environment variables take precedence.  If you give neither --config nor --data-dir, the node reads "+env.DefaultNodeFile+", if that file exists")
	flags.StringVar(&f.node.DataDir, "data-dir", "", "`directory` for the node's log and snapshots (required)")
	flags.StringVar(&f.node.Name, "name", "", "unique `name` of the node, in addition to its generated id")
	flags.StringVar(&f.node.Host, "host", "localhost", "`host` to bind and to advertise")
	flags.IntVar(&f.node.Port, "port", python.DefaultPort, "TCP port for Pyro clients; 0 picks a free port.  The defaults of the other ports are relative to this port")
	flags.IntVar(&f.node.BroadcastPort, "udp-port", 9091, "UDP port for broadcast lookups, by default --port + 1; 0 disables them.  With a loopback --host, they are disabled unless you set this flag")
	flags.IntVar(&f.node.RaftPort, "raft-port", 9092, "TCP port for traffic between nodes, by default --port + 2; 0 picks a free port")
	flags.IntVar(&f.httpPort, "http-port", 9093, "TCP port for health checks, metrics, the web UI and the gateway, by default --port + 3; 0 disables HTTP")
	flags.BoolVar(&f.pprof, "pprof", false, "serve Go runtime profiles under /debug/pprof on --http-port")
	flags.IntVar(&f.node.Expect, "expect", 0, "`number` of nodes that bootstrap a new cluster")
	flags.StringSliceVar(&f.node.Join, "join", nil, "nodes to contact, as `host:raftport,...`; the list may include this node")
	flags.StringVar(&f.node.PeerService, "peer-service", "", "fixed `host:raftport` that routes to any node, such as a Kubernetes Service; nodes use it to find each other while DNS still returns their old addresses")
	flags.StringVar(&f.node.Advertise, "advertise", "", "`host[:port]` at which clients reach this node, if it differs from --host")
	flags.StringVar(&f.node.RaftAdvertise, "raft-advertise", "", "`host[:port]` at which the other nodes reach this node (default: the host of --advertise, with --raft-port)")
	flags.DurationVar(&f.node.RemoveDeadMembers, "remove-dead", server.DefaultRemoveDeadMembers, "remove a group member that joined without an id after it has been dead for this long; 0 means never.  The leader's value applies, so use the same value on all nodes")
	flags.BoolVar(&f.node.HoldFormat, "hold-format", false, "keep the old log format after an upgrade, so that you can roll back to the previous release; a format below 9 still rises to 9")
	flags.BoolVar(&f.node.Trial, "trial", false, "call no listeners, stock workers or servers of replicated objects, so that a restored or recovered copy can run beside the live cluster; needs an empty --join")
	flags.DurationVar(&f.node.QuorumWait, "quorum-wait", 0, "at shutdown, wait up to this long for the other nodes to have a quorum without this node")
	flags.DurationVar(&f.node.PrimaryTimeout, "primary-timeout", conductor.DefaultPrimaryTimeout, "replace the primary of a replicated Python object after it has been unresponsive for this long, for example because a call holds the GIL.  The leader's value applies")
	flags.StringVar(&f.aclFile, "acl-file", "", "`file` with ACL rules, which the node commits at its start if the cluster has no ACL, or if they have changed and no other node has committed them yet; use the same rules on all nodes")
	flags.StringVar(&f.node.AuditLog, "audit-log", "", "`file` for the audit log, which records who changed what and who was refused, as hash-chained JSON lines (see pyro-cluster audit)")
	flags.StringVar(&f.backup.Dir, "backup-dir", "", "`directory` for scheduled backups; several nodes may share it")
	flags.DurationVar(&f.backup.Interval, "backup-every", server.DefaultBackupInterval, "`interval` between backups")
	flags.IntVar(&f.backup.Keep, "backup-keep", server.DefaultBackupKeep, "`number` of backups to keep in --backup-dir; fewer are kept if the disk has no room for the next backup")
	flags.BoolVar(&f.backup.NoEvents, "backup-no-events", false, "omit the events of durable topics from backups; the state of replicated objects is still included")
	flags.DurationVar(&f.node.ReplaceDeadNodes, "replace-dead", server.DefaultReplaceDeadNodes, "the leader removes a node that has been dead for this long, provided that a live node has taken its place; 0 means never")
	flags.BoolVar(&f.node.ReplaceDeadNodesDryRun, "replace-dead-dry-run", false, "only log which dead node would be removed")
	flags.DurationVar(&f.node.Autoclean, "autoclean", 0, "how often to check for and remove names whose server has been unreachable for 20s (Pyro5's NS_AUTOCLEAN); 0 means never")
	flags.Var(env.Choice(&f.profile, "lan", "default", "wan"), "profile", "Raft timeouts: lan for a local network, wan for distant sites, default for anything in between")
	flags.Var(env.Choice(&f.logStore, string(cluster.LogStoreBoltDB), string(cluster.LogStoreWAL)), "log-store", "storage engine for the Raft log: wal is a journal in front of raft-boltdb, and boltdb is raft-boltdb alone, which syncs twice for each write.  Changing the engine migrates the log (default: the engine that --data-dir already uses, or wal for a new directory)")
	flags.StringVar(&f.consistency, "consistency", "linearizable", consistencyUsage+".  Applies to clients that do not choose a level")
	flags.StringArrayVar(&f.node.Route, "route", nil, "when a stock client looks up a name with this `prefix`, direct it to this node, which forwards its calls to a live member; '' means all names.  Repeatable")
	flags.BoolVar(&f.node.NoRouter, "no-router", false, "do not forward calls; by default clients can call any registered name through this node")
	flags.IntVar(&f.node.MaxCrashes, "max-crashes", 0, "stop retrying a call through the router or the gateway after this `number` of servers have crashed while running it (default: no limit)")
	f.gateway.Add(flags)
	flags.BoolVar(&f.noGateway, "no-gateway", false, "disable the HTTP gateway; by default objects whose names match --gateway-expose can be called on --http-port")
	flags.BoolVar(&f.node.Insecure, "insecure", false, "start on a --host other than loopback although clients or other nodes need no credentials.  TLS and secrets that you have configured are still required")
	flags.IntVar(&f.node.Limits.MaxConnections, "max-connections", server.DefaultMaxConnections, "maximum `number` of client connections; the node accepts up to 12.5% more from clients that have fewer connections than the average")
	flags.IntVar(&f.node.Limits.MaxConnectionsPerClient, "max-connections-per-client", 0, "maximum `number` of connections per client; 0 means no limit.  A client is identified by its authenticated name, or else by its host")
	flags.IntVar(&f.node.Limits.MaxRate, "max-rate", 0, "maximum `number` of calls per second from one client; further calls wait.  0 means no limit")
	flags.IntVar(&f.node.Limits.MaxCallsPerClient, "max-calls-per-client", server.DefaultMaxCallsPerClient, "maximum `number` of concurrent calls from one client on multiplexed connections; further calls are refused")
	flags.StringVar(&f.maxMessage, "max-message-size", "1GiB", "maximum `size` of a result that passes through the node; requests are limited to this size or to 64MiB, whichever is smaller")
	flags.StringVar(&f.maxMemory, "max-memory-per-client", "512MiB", "maximum total `size` of one client's large requests in progress; further requests wait")
	flags.DurationVar(&f.node.PollTime, "poll-time", 50*time.Microsecond, "how long the node busy-polls for a client's next request before it sleeps, which uses more CPU time but lowers latency; 0 disables polling")
	flags.BoolVar(&f.node.AcceptPickle, "accept-pickle", false, acceptPickleUsage)
	flags.StringVar(&f.nodeCert, "node-cert", "", "PEM `file` with this node's certificate, for mutual TLS (mTLS) between nodes")
	flags.StringVar(&f.nodeKey, "node-key", "", "PEM `file` with the private key for --node-cert")
	flags.StringVar(&f.nodeCA, "node-ca", "", "PEM `file` with the CA that signs the nodes' certificates")
	flags.StringVar(&f.node.NodeURI, "node-uri", cluster.DefaultNodeURI, "`URI` that a certificate must have as a subjectAltName to be accepted as a node certificate")
	flags.Var(env.Choice(&f.nodeTLS, tlsRequired, tlsOptional), "node-tls", "whether other nodes must use TLS; use optional to migrate a running cluster")
	flags.StringVar(&f.clientCA, "tls-client-ca", "", "PEM `file` or directory with the CAs that sign client certificates; clients must then present a certificate (mTLS)")
	flags.Var(env.Choice(&f.clientTLS, tlsRequired, tlsOptional), "tls", "whether clients must use TLS; optional also accepts clients without TLS or without a certificate, for use until all have migrated")
	flags.Var(env.Choice(&f.logLevel, "debug", "info", "warn", "error"), "log-level", "minimum log level")
	flags.Var(env.Choice(&f.logFormat, "text", "json"), "log-format", "format of log messages")
}

// followPorts derives the ports that were not given from --port.
func (f *serverFlags) followPorts(flags *pflag.FlagSet) {
	n := &f.node
	fixed := hasFixedPorts(n.DataDir)
	for i, other := range []struct {
		flag string
		port *int
	}{{"udp-port", &n.BroadcastPort}, {"raft-port", &n.RaftPort}, {"http-port", &f.httpPort}} {
		switch {
		case n.Port == 0 || flags.Changed(other.flag):
		case fixed:
			env.SetOrigin(flags.Lookup(other.flag), "--data-dir")
		default:
			*other.port = n.Port + 1 + i
			env.SetOrigin(flags.Lookup(other.flag), "--port")
		}
	}
	if listener.IsLoopback(n.Host) && !flags.Changed("udp-port") {
		n.BroadcastPort = 0
		env.SetOrigin(flags.Lookup("udp-port"), "--host")
	}
}

// unitStopTimeout is TimeoutStopSec in deploy/linux/pyro-cluster.service.
const unitStopTimeout = 30 * time.Second

// runServer runs a node until the command's context ends, and reports its state to standard output
// and to systemd.
func runServer(cmd *cobra.Command, cfg server.Config) error {
	if err := markFixedPorts(cfg.DataDir); err != nil {
		return err
	}
	loaded, done := tuneProcess()
	defer done()
	var n *server.Node
	printReady := sync.OnceFunc(func() { fmt.Fprintln(cmd.OutOrStdout(), "ready") })
	notify := func(state string) {
		if _, err := daemon.SdNotify(false, state); err != nil {
			cfg.Logger.Warn("cannot notify the service manager", "error", err)
		}
	}
	cfg.OnStateChange = func(state server.State, reason error) {
		switch state {
		case server.StateServing:
			loaded()
			fmt.Fprintf(cmd.OutOrStdout(), "URI = %s\n", n.URI()) // pyro5-ns prints the same line
			// systemd must not wait for a quorum, which may be started later.
			notify(daemon.SdNotifyReady + "\nSTATUS=not ready: no leader yet")
		case server.StateReady:
			notify("STATUS=ready")
			printReady()
		case server.StateNotReady:
			// systemd would take a second line for another assignment.
			notify("STATUS=not ready: " + strings.ReplaceAll(reason.Error(), "\n", "; "))
		case server.StateStopping:
			notify(daemon.SdNotifyStopping)
		}
	}
	if cfg.QuorumWait > 0 {
		// Without more time, systemd would kill the node while the others still need its vote.
		cancel := context.AfterFunc(cmd.Context(), func() {
			notify(fmt.Sprintf("EXTEND_TIMEOUT_USEC=%d", (cfg.QuorumWait + unitStopTimeout).Microseconds()))
		})
		defer cancel()
	}
	n, err := server.New(cfg)
	if err == nil {
		err = n.Run(cmd.Context())
	}
	return nodeError(err, env.ExitFailed)
}

// tuneProcess applies the process-wide settings for running nodes, which package server leaves to its
// caller.  The caller calls loaded when the nodes have read their data, and done at the end.
func tuneProcess() (loaded, done func()) {
	openfiles.Keep()
	ctx, cancel := context.WithCancel(context.Background())
	var tuning sync.WaitGroup
	restore := memory.Loading()
	loaded = sync.OnceFunc(func() {
		restore()
		tuning.Go(func() { memory.Tune(ctx) })
	})
	return loaded, func() {
		cancel()
		loaded()
		tuning.Wait()
	}
}

// join returns host:port.
func join(host string, port int) string { return net.JoinHostPort(host, strconv.Itoa(port)) }
