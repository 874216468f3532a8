package cluster

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"regexp"
	"time"
	"unicode/utf8"

	"github.com/hashicorp/raft"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/raftext"
	"github.com/pyro-cluster/pyro-cluster/cluster/internal/storage"
	"github.com/pyro-cluster/pyro-cluster/cluster/internal/transport"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/host"
)

// Profile is a set of timeouts.
type Profile string

// The profiles.  The timeout is that of raft's elections.  A leader is replaced when it has been
// silent for half of it, but at least 200 ms, and at once when its process has ended.  A leader
// that does not reach a quorum stops leading after the timeout or less.
const (
	ProfileLAN     Profile = "lan"     // 250 ms: machines of one network
	ProfileDefault Profile = "default" // 500 ms; what the empty Profile means
	ProfileWAN     Profile = "wan"     // 2 s: nodes far apart
)

// LogStore names the store that keeps a node's Raft log.  With either one, a write is acknowledged
// only when it is on the disks of a quorum.  The nodes of a cluster may have different stores.
type LogStore string

// The log stores.
const (
	// LogStoreBoltDB commits every entry to hashicorp/raft-boltdb, which syncs the disk twice in a row.
	LogStoreBoltDB LogStore = "boltdb"
	// LogStoreWAL appends entries to a journal in front of raft-boltdb, and syncs the disk once.
	// raft-boltdb keeps the term, the vote and the older entries.
	LogStoreWAL LogStore = "wal"
)

// Check returns an error unless s is empty or names a log store.
func (s LogStore) Check() error {
	if s != "" && s != LogStoreBoltDB && s != LogStoreWAL {
		return fmt.Errorf("cluster: log store %q: want %s or %s", string(s), LogStoreBoltDB, LogStoreWAL)
	}
	return nil
}

// Options describe a node.
type Options struct {
	DataDir string
	// LogStore selects the store of the Raft log.  Empty keeps the one that DataDir has, and is
	// [LogStoreWAL] for a new directory.  If DataDir has the other one, Open migrates the log; a
	// crash during the migration loses nothing.
	LogStore LogStore
	// HoldFormat keeps the cluster at its log format for as long as this node is a member, even when
	// all nodes know a newer one.  A format below [fsm.MinFormat] still rises to that one, and a new
	// cluster still begins with the newest.
	HoldFormat bool
	// Name is what people call the node, beside its id.  It may be empty.  No two nodes may have the
	// same name.
	Name        string
	Listen      string // host:port for raft and node-to-node requests; port 0 picks one
	Advertise   string // host:port under which the other nodes reach Listen; empty means Listen
	PyroAddress string // host:port for clients, published to clients and other nodes
	HTTPAddress string
	Version     string // the program's version, published to clients and other nodes

	// Expect is how many fresh nodes form a new cluster.  It only matters while DataDir is empty
	// and no node of Join belongs to a cluster.  Zero never forms one.
	//
	// Give all nodes that are to form a cluster the same Expect and the same Join, and expect more
	// than half of the nodes in Join: two halves could form two clusters.
	Expect int
	// Join lists node addresses (host:port, as their Advertise) to look for.  This node's own
	// address may be among them.  A name with several addresses means all of them.
	Join []string
	// PeerService is a fixed host:port that leads to the Raft port of any node, ready or not, such as a
	// Service of Kubernetes.  Members find each other through it while their names still resolve to old
	// addresses.  Certificates need not name it.  It may be empty.
	PeerService string
	Profile     Profile
	// TLS enables mTLS between nodes.  It needs a certificate, and RootCAs and ClientCAs with the
	// CAs to trust.  Nil means plain TCP, which is refused on other than loopback addresses unless
	// Insecure is set.
	TLS *tls.Config
	// TLSSource, when not nil, returns the configuration to use in place of TLS.  It is called at
	// each handshake, for certificates that change.
	TLSSource func() *tls.Config
	// NodeURI is the URI that certificates of nodes have among their subject alternative names.
	// Peers without it are rejected.  Empty means [DefaultNodeURI].  Clusters that share a CA need
	// one URI each.
	NodeURI string
	// TLSOptional also accepts nodes without TLS, and dials without it those that say they have
	// none.  It is for migrating a running cluster from plain TCP to TLS, or back;
	// [Stats.PlainConns] shows when that is complete.  Beyond loopback addresses it needs Insecure,
	// too.
	TLSOptional bool
	Insecure    bool

	// ReplaceDead is how long a voter must have been dead before the leader removes it, which it
	// does only when a live node has taken its place.  Zero or less keeps dead nodes.
	ReplaceDead time.Duration
	// ReplaceDeadDryRun has the leader only log which node it would remove, once for each.
	ReplaceDeadDryRun bool

	// Prepare is called by the leader for commands that need the current state before they enter
	// the log (fsm.KindRemoveMatching).  The state v is exactly the one that the returned command
	// will be applied to.
	Prepare func(v *fsm.View, c fsm.Command) (fsm.Command, error)
	Logger  *slog.Logger // nil discards
	// Message handles what other nodes sent with [Node.Send].  Its ctx ends when the sender stops
	// waiting.  It may keep the body.  Nil refuses messages.  Message may be called before Open has
	// returned.
	Message func(ctx context.Context, from string, body []byte) ([]byte, error)
	// HandOver is called on the leader before a planned transfer of leadership, to finish work that the
	// next leader would repeat.  resume is called after the attempt.  If ctx ends first, HandOver
	// returns an error, and may be called again.  It may be nil.
	HandOver func(ctx context.Context) (resume func(), err error)
	// Changes is called with what each log entry changed, see [fsm.State.Observe].  It may be
	// called before Open has returned.
	Changes func(changes []fsm.Change)
	// Ready is the readiness check that [Node.Health] reports to other nodes.  Nil means
	// [Node.Ready].
	Ready func(ctx context.Context) error
	// Observer receives timings.  [Node.Stats] has the other figures.
	Observer Observer

	stopping func() bool // tells raft's logger that the node is stopping; set by Open

	// These are for tests, and are where a simulation takes over: network is all listening, dialing
	// and resolving; disk wraps the log store, and space reports a disk's size and free bytes; wall
	// reads the wall clock.  timing overrides Profile, raftConfig changes raft's configuration, cut
	// isolates the node while it returns true, and format makes the node claim an earlier version.
	timing     *timing
	raftConfig func(*raft.Config)
	cut        func() bool
	disk       func(storage.Backend) storage.Backend
	network    transport.Network
	format     *uint8 // the highest log format that the node claims to read
	minFormat  *uint8 // takes the place of fsm.MinFormat
	space      func(path string) (size, free int64, err error)
	wall       func() time.Time
}

// Observer receives a node's events, for metrics.  The metrics of hashicorp/raft do not suffice:
// they are global to the process, and do not distinguish nodes.
//
// Nil functions are skipped.  The others are called by several goroutines, and must not block.
type Observer struct {
	// LogWritten is called after each write to the log, with its sync, whether or not it failed.
	LogWritten func(took time.Duration, entries, bytes int, err error)
	// Committed is called on the leader for each log entry that is committed and applied, with the
	// number of its commands.
	Committed func(took time.Duration, commands int)
	// Snapshot is called after each attempt to write a snapshot, this node's own or the leader's.
	Snapshot func(took time.Duration, bytes int64, err error)
}

// timing holds the timeouts of a profile.
type timing struct {
	election       time.Duration // heartbeat and election timeout
	lease          time.Duration // raft's LeaderLeaseTimeout; at most election
	request        time.Duration // timeout of a raft message, and of one attempt of a node-to-node request
	promiseTimeout time.Duration // how long a coordinator may be silent before its promise is given up
}

// keepaliveTimeout returns how long a leader may be silent before the others replace it.  It is shorter than
// raft's own timeout: a node that has begun an election by itself cannot be told to hurry.
//
// A leader that is merely busy is not silent for 200 ms.  Neither is one whose network loses a
// packet: raft sends something every 20 to 40 ms without waiting for answers, which makes TCP
// retransmit the lost packet at once.  An idle leader sends less, and gets a longer timeout, see
// [faultDetector.silent] and [raftext.LogEnd.Heartbeat].
func (t *timing) keepaliveTimeout() time.Duration {
	return min(max(t.election/2, 200*time.Millisecond), t.election*4/5)
}

// heartbeat returns the longest interval between two heartbeats.  Raft sends one after a tenth to a
// fifth of the election timeout, so this leaves a margin.
func (t *timing) heartbeat() time.Duration { return t.election / 4 }

// leaderLease returns how long a voter's lease to its leader lasts.  With lease reads, a crash of
// the leader delays writes by at most this much more.
func (t *timing) leaderLease() time.Duration { return t.election / 5 }

func (p Profile) timing() (timing, error) {
	switch p {
	case ProfileLAN:
		return timing{250 * time.Millisecond, 250 * time.Millisecond, 2 * time.Second, 10 * time.Second}, nil
	case ProfileDefault, "":
		return timing{500 * time.Millisecond, 500 * time.Millisecond, 3 * time.Second, 15 * time.Second}, nil
	case ProfileWAN:
		return timing{2 * time.Second, time.Second, 8 * time.Second, 30 * time.Second}, nil
	}
	return timing{}, fmt.Errorf("cluster: profile %q: want lan, default or wan", string(p))
}

// check fills in defaults and validates the options.
func (o *Options) check() error {
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.timing == nil {
		t, err := o.Profile.timing()
		if err != nil {
			return err
		}
		o.timing = &t
	}
	if m := host.Of(o.DataDir); m != nil {
		o.runOn(m)
	}
	if o.wall == nil {
		o.wall = time.Now
	}
	if o.format == nil {
		o.format = new(uint8(fsm.Format))
	}
	if o.minFormat == nil {
		o.minFormat = new(min(*o.format, fsm.MinFormat))
	}
	if o.space == nil {
		o.space = storage.DiskSpace
	}
	if o.DataDir == "" {
		return errors.New("cluster: no data directory given")
	}
	if err := o.LogStore.Check(); err != nil {
		return err
	}
	if err := CheckName(o.Name); err != nil {
		return err
	}
	if o.Expect < 0 {
		return fmt.Errorf("cluster: expect %d: want zero or more", o.Expect)
	}
	listenHost, _, err := net.SplitHostPort(o.Listen)
	if err != nil {
		return fmt.Errorf("cluster: listen address %q: want host:port: %w", o.Listen, err)
	}
	if o.Advertise == "" && transport.IsUnspecified(listenHost) {
		return fmt.Errorf("cluster: listening on %q needs an address to advertise that other nodes can reach",
			o.Listen)
	}
	advertiseHost := listenHost
	if o.Advertise != "" {
		if advertiseHost, err = transport.CheckAddress(o.Advertise); err != nil {
			return fmt.Errorf("cluster: advertised %w", err)
		}
	}
	if transport.IsUnspecified(advertiseHost) {
		return fmt.Errorf("cluster: advertised address %q: other nodes cannot reach it", o.Advertise)
	}
	if err := o.checkTLS(); err != nil {
		return err
	}
	if o.tls().MayBePlain() && !o.Insecure && !(transport.IsLoopback(listenHost) && transport.IsLoopback(advertiseHost)) {
		return fmt.Errorf("cluster: node-to-node traffic at %s would be plain TCP: give certificates, or allow it explicitly (insecure)",
			net.JoinHostPort(listenHost, "…"))
	}
	return o.checkJoin()
}

// CheckName rejects a node name that looks like an id, is too long, or has other characters than
// letters, digits, dots, dashes and underscores.
func CheckName(name string) error {
	if mintedID.MatchString(name) {
		return fmt.Errorf("cluster: name %q looks like the id of a node", name)
	}
	if name != "" && (!nodeName.MatchString(name) || utf8.RuneCountInString(name) > 63) {
		return fmt.Errorf("cluster: name %q: want at most 63 letters, digits, dots, dashes and underscores",
			name)
	}
	return nil
}

var (
	mintedID = regexp.MustCompile(`^n-[0-9a-f]{8}$`)
	nodeName = regexp.MustCompile(`^[\pL\pN._-]+$`) // a length limit in the pattern would compile to megabytes
)

func (o *Options) checkJoin() error {
	if o.PeerService != "" {
		if _, err := transport.CheckAddress(o.PeerService); err != nil {
			return fmt.Errorf("cluster: peer service %w", err)
		}
	}
	distinct := map[string]bool{}
	for _, a := range o.Join {
		if _, err := transport.CheckAddress(a); err != nil {
			return fmt.Errorf("cluster: join %w", err)
		}
		distinct[a] = true
	}
	if o.Expect > 1 && len(distinct) >= 2*o.Expect {
		return fmt.Errorf("cluster: expecting %d of %d nodes could form two clusters: expect at least %d",
			o.Expect, len(distinct), len(distinct)/2+1)
	}
	return nil
}

// A busy leader sends something every one to two times commitTimeout, see [timing.keepaliveTimeout].
const commitTimeout = 20 * time.Millisecond

// newRaftConfig returns hashicorp/raft's configuration for a node.
func (o *Options) newRaftConfig(id string, led chan<- bool) *raft.Config {
	c := raft.DefaultConfig()
	c.ProtocolVersion = 3
	c.LocalID = raft.ServerID(id)
	c.HeartbeatTimeout, c.ElectionTimeout, c.LeaderLeaseTimeout =
		o.timing.election, o.timing.election, o.timing.lease
	c.CommitTimeout = commitTimeout
	c.MaxAppendEntries = 64 // see also split in package raftext
	// Raft's own batching of waiting entries is not needed, since an entry holds many commands.
	// And when raft shuts down it never answers what waits in the buffered channel that it would
	// use.
	c.BatchApplyCh = false
	c.ShutdownOnRemove = false // the node stops as a whole, see machine
	c.TrailingLogs = 10240
	c.SnapshotThreshold = 8192
	c.SnapshotInterval = 30 * time.Second
	c.NotifyCh = led
	c.NoLegacyTelemetry = true
	c.Logger = raftext.NewLogger(o.Logger, o.stopping)
	if o.raftConfig != nil {
		o.raftConfig(c)
	}
	return c
}
