package simulation

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/cluster"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/host"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/tcpdial"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e/simulation/simdisk"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/simnet"
	"github.com/pyro-cluster/pyro-cluster/server"
)

const (
	pyroPort = 9090
	raftPort = 9092
	// restartDelay is how long a machine waits before it restarts a node that has exited.
	restartDelay = 300 * time.Millisecond
)

// machine runs one node, and restarts it as a service manager would.
type machine struct {
	w        *testbed
	name, ip string
	id       string // the node's id, as of the latest call of ready
	dir      string // has a data directory for each process
	disk     *simdisk.Disk
	skew     atomic.Int64            // nanoseconds by which the wall clock is ahead
	removed  atomic.Bool             // the node may exit because it was removed
	process  atomic.Pointer[process] // nil while the node is down

	// testbed.control guards what follows.
	store     cluster.LogStore
	snapshots host.Simulated                  // only its settings of snapshots
	movedTo   string                          // where the node runs if that is not ip, which it still advertises
	configure func(*server.Config)            // changes the usual configuration; may be nil
	wrapDial  func(tcpdial.Func) tcpdial.Func // puts a resolver in front of the node's sockets; may be nil
	starts    int
	holds     int // faults that keep the node down
}

// process is one run of a node.
type process struct {
	*server.Node
	sockets   *simnet.Process
	terminate context.CancelFunc // begins a graceful shutdown
	ctx       context.Context
	log       io.Writer
	killed    atomic.Bool
}

// Write writes to the log.  A goroutine cannot be killed, so a node that was runs on until it has
// closed, without network, disk and log.
func (p *process) Write(b []byte) (int, error) {
	if p.killed.Load() {
		return len(b), nil
	}
	return p.log.Write(b)
}

var logStores = []cluster.LogStore{cluster.LogStoreBoltDB, cluster.LogStoreWAL}

func newMachine(w *testbed, number int, d dice) *machine {
	return &machine{
		w: w, name: fmt.Sprint("node", number), ip: ipOf(number), dir: w.t.TempDir(),
		disk:  simdisk.New(w.t, d.Uint64(), d.between(200*time.Microsecond, 10*time.Millisecond)),
		store: pick(d, logStores...),
		snapshots: host.Simulated{
			SnapshotInterval:  d.between(200*time.Millisecond, 2*time.Second),
			SnapshotThreshold: pick[uint64](d, 2, 8, 16), TrailingLogs: pick[uint64](d, 1, 2, 4, 16, 256),
		},
	}
}

func ipOf(number int) string { return fmt.Sprint("127.0.1.", number) }

func (m *machine) address(port int) string { return net.JoinHostPort(m.ip, strconv.Itoa(port)) }

func (m *machine) leads() bool {
	p := m.process.Load()
	return p != nil && p.IsLeader()
}

func (m *machine) ready(ctx context.Context) error {
	p := m.process.Load()
	if p == nil || p.ctx.Err() != nil {
		return errors.New("the node is down or shuts down")
	}
	err := p.Ready(ctx)
	m.id = p.ID()
	return err
}

func (m *machine) startLocked() {
	m.starts++
	dir := filepath.Join(m.dir, strconv.Itoa(m.starts))
	ip := cmp.Or(m.movedTo, m.ip)
	p, disk := &process{sockets: m.w.net.Start(ip), log: m.w.logFile}, m.disk.Mount(dir)
	h := m.snapshots
	h.Listen, h.Dial, h.Disk = p.sockets.Listen, p.sockets.Dial, disk
	if m.wrapDial != nil {
		h.Dial = m.wrapDial(h.Dial)
	}
	h.Now = func() time.Time { return time.Now().Add(time.Duration(m.skew.Load())) }
	unmount := host.Mount(dir, &h)
	config := server.Config{
		DataDir: dir, Name: m.name, Host: ip, Port: pyroPort, RaftPort: raftPort, Version: "simulated",
		Advertise: m.address(pyroPort), RaftAdvertise: m.address(raftPort),
		Expect: len(m.w.machines), Profile: m.w.profile, LogStore: m.store, Logger: slog.New(slog.NewTextHandler(p, nil)),
	}
	for _, other := range m.w.machines {
		if other != m {
			config.Join = append(config.Join, other.address(raftPort))
		}
	}
	if m.configure != nil {
		m.configure(&config)
	}
	var err error
	if p.Node, err = server.New(config); err != nil {
		panic(err) // no fault changes the configuration
	}
	p.ctx, p.terminate = context.WithCancel(context.Background())
	m.process.Store(p)
	m.w.running.Go(func() {
		defer unmount()
		err := p.Run(p.ctx)
		if p.killed.Load() {
			return
		}
		m.w.log.Info("exit", "name", m.name, "err", err)
		if p.ctx.Err() == nil && !disk.WasFull() && !(m.removed.Load() && errors.Is(err, cluster.ErrRemoved)) {
			m.w.t.Errorf("%s has stopped: %v", m.name, err)
			m.kill()
			return
		}
		defer m.kill()()
		time.Sleep(restartDelay)
	})
}

// terminate is SIGTERM.  Once the node has exited, it stays down until restart is called.
func (m *machine) terminate() (restart func()) {
	m.w.control.Lock()
	defer m.w.control.Unlock()
	m.holds++
	m.process.Load().terminate()
	return m.release
}

func (m *machine) exited(context.Context) error {
	if m.process.Load() != nil {
		return errors.New("the node still runs")
	}
	return nil
}

// kill is SIGKILL.  The node stays down until restart is called.
func (m *machine) kill() (restart func()) { return m.end((*simnet.Process).Kill, func() {}) }

// cutPower is kill for the whole machine.
func (m *machine) cutPower() (restart func()) {
	return m.end((*simnet.Process).Vanish, m.disk.CutPower)
}

// end ends the node's process if there is one, and calls whileDown.
func (m *machine) end(disconnect func(*simnet.Process), whileDown func()) (restart func()) {
	m.w.control.Lock()
	defer m.w.control.Unlock()
	m.holds++
	synctest.Wait() // so the files are those of one moment
	if p := m.process.Swap(nil); p != nil {
		p.killed.Store(true)
		m.disk.Unmount(func() { disconnect(p.sockets) })
		m.w.running.Go(func() { p.Close() })
	}
	whileDown()
	return m.release
}

// release starts the node, unless another fault keeps it down.
func (m *machine) release() {
	m.w.control.Lock()
	defer m.w.control.Unlock()
	if m.holds--; m.holds == 0 {
		m.startLocked()
	}
}
