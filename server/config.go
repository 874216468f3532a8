package server

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"log/slog"
	"net/http"
	"slices"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/pyro-cluster/pyro-cluster/cluster"
	"github.com/pyro-cluster/pyro-cluster/core/auth"
	"github.com/pyro-cluster/pyro-cluster/gateway"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/versions"
	"github.com/pyro-cluster/pyro-cluster/internal/node/authn"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// The values that zero fields of a [Config] stand for.
const (
	// DefaultRemoveDeadMembers is long enough for a machine to reboot.
	DefaultRemoveDeadMembers = 10 * time.Minute
	// DefaultReplaceDeadNodes is long enough for a machine to be repaired, since a removed node needs
	// an empty data directory to come back.
	DefaultReplaceDeadNodes = time.Hour
	// DefaultMaxConnections allows for many subscribers.  Each event stream and each durable
	// subscriber has a connection, and all durable subscribers connect to the leader.
	DefaultMaxConnections = 30_000
	// DefaultMaxCallsPerClient is high because the calls of subscribers mostly wait for events.
	DefaultMaxCallsPerClient = 2 * DefaultMaxConnections
	// DefaultBackupInterval and DefaultBackupKeep keep hourly backups for a day.
	DefaultBackupInterval = time.Hour
	DefaultBackupKeep     = 24
)

// maxClientBytes is the built-in limit of a request, and of a result of the gateway.
const maxClientBytes = 64 << 20

// Config describes a node.  DataDir is required, and a node with an empty data directory also needs
// Expect or Join.  Everything else is optional: by default a node listens on free ports of localhost,
// has no HTTP port and logs nothing.
type Config struct {
	// DataDir is the directory for the node's identity, Raft log and snapshots.  It is created if
	// necessary.  Only one node can use it at a time.
	DataDir string
	// Name identifies the node to people, in addition to its generated id.  It must be unique in the
	// cluster, or empty.
	Name string

	// Expect is the number of nodes that bootstrap a new cluster; 1 makes a single-node cluster.  Give
	// all of them the same Expect and Join.  It has no effect once DataDir has data, or if a node in
	// Join already belongs to a cluster.  Zero never bootstraps.
	Expect int
	// Join lists the Raft addresses (host:port) of nodes to contact.  It may include this node's own.
	Join []string
	// PeerService is a fixed host:port that leads to the Raft port of any node, ready or not, such as a
	// Service of Kubernetes.  Members find each other through it while their names still resolve to old
	// addresses.  Certificates need not name it.  It may be empty.
	PeerService string
	// Profile selects Raft's timeouts.  The zero value is [cluster.ProfileDefault].
	Profile cluster.Profile
	// LogStore selects where the Raft log is stored.  The zero value keeps what DataDir has, and is
	// [cluster.LogStoreWAL] for a new directory.  Another value migrates the log at startup.  The
	// nodes of a cluster may differ.
	LogStore cluster.LogStore
	// HoldFormat keeps the cluster at its log format even when all nodes know a newer one, so that they
	// can go back to the previous release.  Features that need the newer format stay off until no node
	// sets it.  A format below 9 still rises to 9, and a new cluster begins with the newest.
	HoldFormat bool
	// Trial keeps the node from connecting to any listener, stock worker or server of a replicated object.  It is
	// for a restored or recovered copy that runs beside the live cluster.  That copy would otherwise deliver its
	// pending jobs again, and could reset the live servers to its state.  Join must be empty.
	Trial bool
	// QuorumWait is how long a graceful shutdown may wait until the other nodes have a quorum without
	// this one.  It does not wait if all running nodes are shutting down, or if there are fewer than
	// three voters.  A node whose host name has got a new IP address counts only after 35 s, when DNS
	// caches have dropped the old one.  Zero never waits.
	QuorumWait time.Duration

	// Host is the name or IP address that all ports are bound to.  Empty means "localhost".  A wildcard
	// address such as 0.0.0.0 requires Advertise.  Any address but loopback requires NodeTLS, and that
	// clients authenticate by Secret or by a certificate.  Insecure waives both.
	Host string
	// Port is the TCP port for Pyro clients.  Zero picks a free one, see [Node.Addr].  Stock clients
	// look for the name server at 9090.
	Port int
	// RaftPort is the TCP port for the other nodes.  Zero picks a free one, see [Node.RaftAddr].  The
	// nodes of a cluster with more than one should keep their ports across restarts.
	RaftPort int
	// BroadcastPort is the UDP port that answers Pyro's broadcast lookups, which stock clients send to
	// 9091.  Zero disables them.
	BroadcastPort int
	// Advertise is the host or host:port at which clients reach the node.  Empty means Host.
	Advertise string
	// RaftAdvertise is the host or host:port at which the other nodes reach this one.  Empty means the
	// host of Advertise.
	RaftAdvertise string
	// HTTP enables the port for health checks, metrics, the web UI and the gateway.  Nil disables it.
	HTTP *HTTPConfig

	// TLS returns the configuration for connections from clients, on Port and on the HTTP port.  It
	// is called for each handshake, so certificates can be rotated; Config of a certs.Files fits.  If
	// its ClientAuth is [tls.RequireAndVerifyClientCert] when [New] is called, clients need a
	// certificate.  Nil means plain TCP.
	TLS func() *tls.Config
	// TLSOptional also admits clients without TLS, and so without a certificate.  It is for migrating
	// the clients of a running cluster.
	TLSOptional bool
	// Secret checks the secret or token of each client, see [auth.SecretFile].  Nil requires none.
	// The node repeats the check for open connections every few seconds, see [auth.Recheck], and ends
	// those that fail it twice in a row.
	Secret auth.Check
	// NodeTLS returns the configuration for mutual TLS between nodes, for each handshake.  It needs a
	// certificate with NodeURI, and RootCAs and ClientCAs.  Nil means plain TCP.
	NodeTLS func() *tls.Config
	// NodeURI is the subjectAltName that a certificate must have to be accepted as a node's.  Empty
	// means [cluster.DefaultNodeURI].
	NodeURI string
	// NodeTLSOptional also admits nodes without TLS.  It is for migrating a running cluster.
	NodeTLSOptional bool
	// Insecure lets a node start on a Host other than loopback although it does not authenticate its
	// clients, or allows plain TCP between nodes.  Anybody who reaches that port can then take over the
	// cluster.  It changes nothing else: whatever TLS, NodeTLS and Secret require is still required.
	Insecure bool
	// DialTLS returns the configuration for connections that the node opens to object servers: health
	// checks, routed calls and callbacks of subscribers.  Nil means plain TCP.
	DialTLS func() *tls.Config
	// DialTLSCommonName accepts object servers whose certificate has their host only as its common
	// name, as Python does.
	DialTLSCommonName bool
	// Certificates returns the certificates in use, so that metrics and the web UI can warn before
	// they expire.  Nil reports none.
	Certificates func() Certificates
	// ACL is the text of rules, see [acl.Parse], that the node commits before it serves clients, if the
	// cluster has no ACL, or if they have changed and no other node has committed them yet.  So a restart does
	// not undo a later change of the cluster's ACL.  A new node compares its rules with those of the others.
	// Give all nodes the same.  Empty leaves the cluster's rules alone.
	ACL string
	// NextACL returns the ACL of the node's next start, as by reading a file again.  The status has a note
	// while that differs from the rules in force.  Nil means that ACL stays the same.  It requires ACL.
	NextACL func() (string, error)
	// AuditLog is a file to which the node appends who changed what and who was refused, as
	// hash-chained JSON lines.  Empty disables it.
	AuditLog string
	// AcceptPickle accepts plain data in pickles from Pyro4 clients.  Nothing in them is executed.
	AcceptPickle bool
	// Limits bound what clients may use.
	Limits Limits

	// Consistency applies to the reads of clients that choose none.  The zero value is linearizable.
	Consistency naming.Consistency
	// Route lists name prefixes for which lookups of stock clients return this node, which then
	// forwards their calls to a live member.  The prefix "" matches all names.
	Route []string
	// NoRouter disables forwarding.  By default clients can call any registered name at this node.
	NoRouter bool
	// MaxCrashes is how many members one request through the router may end, see failover.Options.  It
	// is also the default of the gateway.  Zero means no limit.
	MaxCrashes int
	// PollTime is how long the node busy-polls a socket for the next request before it sleeps.  It
	// trades CPU time for latency, on Linux.  Zero disables polling; 50 µs is a good choice.
	PollTime time.Duration

	// PrimaryTimeout is how long the primary of a replicated Python object may answer nothing, as while
	// a call holds the GIL, before it is replaced.  Zero means five seconds.  The leader's value applies.
	PrimaryTimeout time.Duration
	// RemoveDeadMembers is how long a group member without an id of its own may be dead before it is
	// removed.  Zero means [DefaultRemoveDeadMembers], a negative value never.  The leader's value
	// applies, so give all nodes the same.
	RemoveDeadMembers time.Duration
	// ReplaceDeadNodes is how long a node may be dead before the leader removes it, which it does only
	// if a live node has taken its place.  Zero means [DefaultReplaceDeadNodes], a negative value never.
	ReplaceDeadNodes time.Duration
	// ReplaceDeadNodesDryRun only logs which node would be removed.
	ReplaceDeadNodesDryRun bool
	// Autoclean is the interval at which names with an unreachable server are removed, like Pyro5's
	// NS_AUTOCLEAN.  It is at least [nameserver.MinAutoclean].  Zero keeps all names.
	Autoclean time.Duration
	// Backup enables scheduled backups.  Nil disables them.
	Backup *BackupConfig

	// Logger receives the node's log.  Nil discards it.
	Logger *slog.Logger
	// TracerProvider receives spans of the calls that the node serves and forwards.  Nil creates none.
	TracerProvider trace.TracerProvider
	// Version is published to the other nodes and in metrics.  Empty means the version of this module.
	Version string
	// Support supplies the parts of a support bundle that only the embedding program knows.
	Support SupportInfo
	// OnStateChange is called when the node enters a [State], with the reason for [StateNotReady] and
	// nil otherwise.  Calls do not overlap.  It must return quickly, and must not call [Node.Close].
	OnStateChange func(state State, reason error)
}

// HTTPConfig describes the HTTP port, which serves /livez, /readyz, /metrics and the web UI.
type HTTPConfig struct {
	// Port is the TCP port.  Zero picks a free one, see [Node.HTTPAddr].
	Port int
	// Gateway enables calls to objects below /pyro/.  Nil disables them.  Authorize, Allowed, Proxy
	// and Observer must be zero, since the node supplies them.
	Gateway *gateway.Options
	// Profiler serves GET requests below /debug/pprof/, to administrators only.  Nil disables them.
	// The handler comes from the program because importing net/http/pprof also registers it on
	// [http.DefaultServeMux].
	Profiler http.Handler
}

// Limits bound what clients may use.  A client is an authenticated name, or else a host.
type Limits struct {
	// MaxConnections is the number of client connections, plus an eighth for clients that have few.
	// Zero means [DefaultMaxConnections].  The node lowers it to fit the limit on open files.
	MaxConnections int
	// MaxConnectionsPerClient is the number of connections of one client.  Zero means no limit.
	MaxConnectionsPerClient int
	// MaxCallsPerClient is the number of concurrent calls of one client on multiplexed connections.
	// Further calls are refused as not executed.  Zero means [DefaultMaxCallsPerClient].
	MaxCallsPerClient int
	// MaxMemoryPerClient is the total size in bytes of one client's large requests in progress.
	// Further ones wait.  Zero means 512 MiB.
	MaxMemoryPerClient int
	// MaxRate is the number of calls per second of one client.  Further calls wait.  Zero means no
	// limit.
	MaxRate int
	// MaxMessageBytes is the size of a request to the node, and of a result that passes through it.  It
	// only lowers the built-in limits, of 64 MiB and 1 GiB, and is at least 2 MiB.  Zero keeps them.
	MaxMessageBytes int
}

// BackupConfig describes scheduled backups.
type BackupConfig struct {
	// Dir is the directory for the files, and is required.  Nodes may share one.
	Dir string
	// Interval is the time between backups, at least a minute.  Zero means [DefaultBackupInterval].
	Interval time.Duration
	// Keep is the number of backups to keep.  Zero means [DefaultBackupKeep].
	Keep int
	// NoEvents omits the events of durable topics, but keeps the state of replicated objects.
	NoEvents bool
}

// Certificates are the certificates and CAs of a node, by use.
type Certificates struct {
	Server, ClientCAs []*x509.Certificate // used by Config.TLS
	Node, NodeCAs     []*x509.Certificate // used by Config.NodeTLS
	Dial, DialCAs     []*x509.Certificate // used by Config.DialTLS
}

// SupportInfo is what "pyro-cluster support bundle" collects from a node in addition to metrics and
// profiles.  The node redacts what looks like a secret, and serves only administrators.
type SupportInfo struct {
	// Log returns the most recent lines of the log.  Nil leaves the bundle's log empty.
	Log func() []byte
	// Settings describes the program's configuration.  It is encoded as JSON.
	Settings any
}

// policy returns the credentials that clients must present.
func (c *Config) policy() authn.Policy {
	return authn.Policy{
		Secret:      c.Secret,
		Certificate: c.TLS != nil && !c.TLSOptional && c.TLS().ClientAuth == tls.RequireAndVerifyClientCert,
	}
}

// withDefaults returns a copy of c that has defaults in place of zero values, and shares neither
// slices nor structs with the caller.
func (c Config) withDefaults() Config {
	c.Host = cmp.Or(c.Host, "localhost")
	c.Join, c.Route = slices.Clone(c.Join), slices.Clone(c.Route)
	c.Limits.MaxConnections = cmp.Or(c.Limits.MaxConnections, DefaultMaxConnections)
	c.Limits.MaxCallsPerClient = cmp.Or(c.Limits.MaxCallsPerClient, DefaultMaxCallsPerClient)
	c.RemoveDeadMembers = cmp.Or(c.RemoveDeadMembers, DefaultRemoveDeadMembers)
	c.ReplaceDeadNodes = cmp.Or(c.ReplaceDeadNodes, DefaultReplaceDeadNodes)
	if c.HTTP != nil {
		c.HTTP = new(*c.HTTP)
		if c.HTTP.Gateway != nil {
			c.HTTP.Gateway = new(*c.HTTP.Gateway)
		}
	}
	if c.Backup != nil {
		c.Backup = new(*c.Backup)
		c.Backup.Interval = cmp.Or(c.Backup.Interval, DefaultBackupInterval)
		c.Backup.Keep = cmp.Or(c.Backup.Keep, DefaultBackupKeep)
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if c.Version == "" {
		c.Version = versions.Product
	}
	return c
}
