package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/raftext"
	"github.com/pyro-cluster/pyro-cluster/cluster/internal/storage"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/tier"
)

func smallLogs(c *raft.Config) {
	c.TrailingLogs = 2
	c.SnapshotInterval = time.Hour // the test says when
}

// dataOf leaves the directory of a stopped node of one, with a log and a snapshot.
func dataOf(t testing.TB) Options {
	t.Helper()
	n := newCluster(t, 1)[0]
	for i := range 300 {
		register(t, n, fmt.Sprint("name", i))
		if i == 200 {
			if err := n.raft.Snapshot().Error(); err != nil {
				t.Fatal(err)
			}
		}
	}
	n.Close()
	o := n.opts
	o.Listen = n.Address()
	return o
}

func overwrite(t testing.TB, path string, change func([]byte) []byte) {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, change(b), 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestDamagedDirectory(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	eachStore(t, func(t *testing.T) {
		garbage := func(b []byte) []byte {
			for i := range b {
				b[i] = byte(rand.Uint32())
			}
			return b
		}
		zeros := func(from, to int) func([]byte) []byte {
			return func(b []byte) []byte { clear(b[from:to]); return b }
		}
		newest := func(name string) string { return "newest snapshot " + name }
		for _, test := range []struct {
			name, file string
			change     func([]byte) []byte // nil removes
		}{
			{"identity is garbage", storage.IdentityFile, garbage},
			{"identity is empty", storage.IdentityFile, func([]byte) []byte { return nil }},
			{"identity of another format", storage.IdentityFile, func(b []byte) []byte { return bytes.Replace(b, []byte(`"format": 1`), []byte(`"format": 2`), 1) }},
			{"identity with another id", storage.IdentityFile, func(b []byte) []byte { return bytes.Replace(b, []byte(`"id": "n-`), []byte(`"id": "m-`), 1) }},
			{"identity is missing", storage.IdentityFile, nil},
			{"log is missing", storage.LogFile, nil},
			{"log is empty", storage.LogFile, func([]byte) []byte { return nil }},
			{"log is garbage", storage.LogFile, garbage},
			{"log is zeros", storage.LogFile, func(b []byte) []byte { clear(b); return b }},
			{"log is cut to a page", storage.LogFile, func(b []byte) []byte { return b[:4096] }},
			{"log is cut in the middle", storage.LogFile, func(b []byte) []byte { return b[:5*4096] }},
			{"log without both meta pages", storage.LogFile, zeros(0, 8192)},
			{"log without its other pages", storage.LogFile, func(b []byte) []byte { clear(b[8192:]); return b }},
			{"journal is missing", storage.LogFile + ".journal1", nil},
			{"journal is garbage", storage.LogFile + ".journal0", garbage},
			{"snapshot is garbage", newest("state.bin"), garbage},
			{"snapshot is cut", newest("state.bin"), func(b []byte) []byte { return b[:len(b)-1] }},
			{"snapshot is missing", newest("state.bin"), nil},
			{"snapshot's meta is garbage", newest("meta.json"), garbage},
			{"snapshot's meta is missing", newest("meta.json"), nil},
		} {
			if strings.Contains(test.file, "journal") && storeFor(t, 0) != LogStoreWAL {
				continue
			}
			t.Run(test.name, func(t *testing.T) {
				t.Parallel()
				simulate(t, func(t *testing.T) {
					o := dataOf(t)
					path := filepath.Join(o.DataDir, test.file)
					if name, ok := strings.CutPrefix(test.file, newest("")); ok {
						found, err := filepath.Glob(filepath.Join(o.DataDir, storage.SnapshotDir, "*", name))
						if err != nil || len(found) != 1 {
							t.Fatalf("snapshots: got %v, %v, want one", found, err)
						}
						path = found[0]
					}
					if test.change == nil {
						if err := os.Remove(path); err != nil {
							t.Fatal(err)
						}
					} else {
						overwrite(t, path, test.change)
					}
					if _, err := readUnchanged(t, o.DataDir); !errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), o.DataDir) {
						t.Errorf("read: got %v, want %v with the file", err, ErrDamaged)
					}
					err := openAndEnd(t, o)
					if !errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), o.DataDir) || !strings.Contains(err.Error(), "join anew") {
						t.Errorf("open: got %v, want %v with the file and what to do", err, ErrDamaged)
					}
				})
			})
		}
	})
}

// What a killed node had acknowledged is in its directory.
func TestLogOfKilledNode(t *testing.T) {
	t.Parallel()
	eachStore(t, func(t *testing.T) {
		simulate(t, func(t *testing.T) {
			n := newCluster(t, 1)[0]
			register(t, n, "a")
			acknowledged := n.raft.AppliedIndex()
			killed := copyOfRunning(t, n)
			s, err := ReadStopped(killed)
			if err != nil {
				t.Fatal(err)
			}
			if _, ok := s.View.Entry("a"); !ok {
				t.Error("read the directory: the name is missing")
			}
			o := n.opts
			o.DataDir = killed
			d, err := openDisk(&o)
			if err != nil {
				t.Fatal(err)
			}
			defer d.Close()
			if d.Last < acknowledged {
				t.Errorf("open: got entries up to %d, want %d", d.Last, acknowledged)
			}
		})
	})
}

// Whatever happens to single pages of the log, the process lives, and either finds the damage or
// has what was there.
func TestDamagedPages(t *testing.T) {
	t.Parallel()
	eachStore(t, func(t *testing.T) {
		simulate(t, func(t *testing.T) {
			o := dataOf(t)
			path := filepath.Join(o.DataDir, storage.LogFile)
			want, err := contentOf(o)
			if err != nil {
				t.Fatal(err)
			}
			good, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			var found int
			random := rand.New(rand.NewPCG(1, 1))
			// Most pages are free, and which ones differs between runs.  So a small sample may need more tries.
			for i := 0; i < tier.Samples(150) || found == 0 && i < 1000; i++ {
				b := bytes.Clone(good)
				page := random.IntN(len(b)/4096) * 4096
				switch i % 6 {
				case 0:
					clear(b[page : page+4096])
				case 1:
					for j := range 64 {
						b[page+j] = byte(random.Uint32())
					}
				default:
					at := page + random.IntN(4096)
					for b[at] == 0 && at%4096 != 0 { // what is in use is at both ends of a page
						at--
					}
					b[at] ^= 1 << random.IntN(8)
				}
				if err := os.WriteFile(path, b, 0o600); err != nil {
					t.Fatal(err)
				}
				switch got, err := contentOf(o); {
				case errors.Is(err, ErrDamaged):
					found++
				case err != nil:
					t.Errorf("damage %d of page %d: got %v, want %v", i, page/4096, err, ErrDamaged)
				case got != want:
					t.Errorf("damage %d of page %d was not found: got %+v, want %+v", i, page/4096, got, want)
				}
			}
			if found == 0 {
				t.Error("no damage was found")
			}
		})
	})
}

// A flipped bit in a file of a snapshot is found, or changes nothing.
func TestFlippedSnapshot(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	simulate(t, func(t *testing.T) {
		dir := filepath.Join(dataOf(t).DataDir, storage.SnapshotDir)
		want, _, err := storage.CheckSnapshots(dir)
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range []string{"meta.json", "meta.sum", "state.bin"} {
			path := filepath.Join(dir, want.ID, name)
			good, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			for i := range min(len(good), 1000) {
				bad := bytes.Clone(good)
				bad[i] ^= 1 << (i % 8)
				if err := os.WriteFile(path, bad, 0o600); err != nil {
					t.Fatal(err)
				}
				got, _, err := storage.CheckSnapshots(dir)
				got.Peers = want.Peers // which raft does not read any more
				if !errors.Is(err, ErrDamaged) && (err != nil || !reflect.DeepEqual(got, want)) {
					t.Errorf("%s, bit %d of byte %d: got %+v, %v, want %+v", name, i%8, i, got, err, want)
				}
			}
			if err := os.WriteFile(path, good, 0o600); err != nil {
				t.Fatal(err)
			}
		}
	})
}

// content is what raft relies on.
type content struct{ entries, values string }

// contentOf opens the log of a directory as Open does.
func contentOf(o Options) (c content, err error) {
	if err := o.check(); err != nil {
		return c, err
	}
	d, err := openDisk(&o)
	if err != nil {
		return c, err
	}
	defer d.Close()
	for i := d.Snapshots.End().Index + 1; i <= d.Last; i++ {
		var l raft.Log
		if err := d.Log.GetLog(i, &l); err != nil {
			return c, err
		}
		c.entries += fmt.Sprintf("%d %d %d %x\n", l.Index, l.Term, l.Type, l.Data)
	}
	for _, key := range []string{"CurrentTerm", "LastVoteTerm", "LastVoteCand"} {
		value, err := d.Log.Get([]byte(key))
		c.values += fmt.Sprintf("%s %x %v\n", key, value, err)
	}
	return c, nil
}

func TestDiskAtStart(t *testing.T) {
	t.Parallel()
	options := func(t *testing.T, dir string) Options {
		o := testOptions(t, "127.0.0.1:0", 1, nil)
		o.DataDir = dir
		return o
	}
	t.Run("full", func(t *testing.T) {
		tier.Linux(t, "its device that is always full")
		t.Parallel()
		simulate(t, func(t *testing.T) {
			dir := t.TempDir()
			if err := os.Symlink("/dev/full", filepath.Join(dir, storage.IdentityFile+".tmp")); err != nil {
				t.Fatal(err)
			}
			if _, err := Open(t.Context(), options(t, dir)); !errors.Is(err, syscall.ENOSPC) || errors.Is(err, ErrDamaged) {
				t.Errorf("open on a full disk: got %v, want %v", err, syscall.ENOSPC)
			}
		})
	})
	t.Run("full at raft's first write", func(t *testing.T) {
		t.Parallel()
		simulate(t, func(t *testing.T) {
			o := options(t, t.TempDir())
			o.disk = func(s storage.Backend) storage.Backend { return &faultyDisk{Backend: s, broken: alwaysBroken()} }
			if _, err := Open(t.Context(), o); err == nil || !strings.Contains(err.Error(), "no space left") {
				t.Errorf("open on a full disk: got %v, want %v", err, syscall.ENOSPC)
			}
		})
	})
	t.Run("not a directory", func(t *testing.T) {
		t.Parallel()
		simulate(t, func(t *testing.T) {
			file := filepath.Join(t.TempDir(), "file")
			if err := os.WriteFile(file, nil, 0o600); err != nil {
				t.Fatal(err)
			}
			for _, dir := range []string{file, filepath.Join(file, "below")} {
				if _, err := Open(t.Context(), options(t, dir)); !errors.Is(err, syscall.ENOTDIR) || errors.Is(err, ErrDamaged) {
					t.Errorf("open %s: got %v, want %v", dir, err, syscall.ENOTDIR)
				}
			}
		})
	})
	t.Run("not writable", func(t *testing.T) {
		tier.Linux(t, "/proc")
		t.Parallel()
		simulate(t, func(t *testing.T) {
			if _, err := Open(t.Context(), options(t, "/proc/self/pyro-cluster")); err == nil || errors.Is(err, ErrDamaged) {
				t.Errorf("open below /proc: got %v, want a plain error", err)
			}
		})
	})
}

// faultyDisk fails every write while broken is set.
type faultyDisk struct {
	storage.Backend
	broken *atomic.Bool
}

func alwaysBroken() *atomic.Bool { b := new(atomic.Bool); b.Store(true); return b }

func (d *faultyDisk) fault() error {
	if d.broken.Load() {
		return &os.PathError{Op: "write", Path: "raft.db", Err: syscall.ENOSPC}
	}
	return nil
}

func (d *faultyDisk) StoreLogs(logs []*raft.Log) error {
	return errors.Join(d.fault(), d.Backend.StoreLogs(logs))
}

func (d *faultyDisk) SetUint64(k []byte, v uint64) error {
	if err := d.fault(); err != nil {
		return err
	}
	return d.Backend.SetUint64(k, v)
}

// A disk that fills up stops the node, not the process, whatever it was doing, and the others go
// on.
func TestDiskFailsWhileRunning(t *testing.T) {
	t.Parallel()
	eachStore(t, func(t *testing.T) {
		for _, leader := range []bool{true, false} {
			t.Run(fmt.Sprintf("leader=%v", leader), func(t *testing.T) {
				t.Parallel()
				simulate(t, func(t *testing.T) {
					broken := make([]atomic.Bool, 3)
					nodes := newCluster(t, 3, func(i int, o *Options) {
						o.disk = func(s storage.Backend) storage.Backend { return &faultyDisk{s, &broken[i]} }
					})
					victim := leaderOf(t, nodes...)
					if !leader {
						victim = others(nodes, victim)[0]
					}
					rest := others(nodes, victim)
					for i, n := range nodes {
						broken[i].Store(n == victim)
					}
					register(t, rest[0], "one")
					register(t, rest[1], "two")
					if err := ended(t, victim); !errors.Is(err, syscall.ENOSPC) {
						t.Errorf("node with a full disk ended with %v, want %v", err, syscall.ENOSPC)
					}
					broken[0].Store(false)
					broken[1].Store(false)
					broken[2].Store(false)
					again := reopen(t, victim)
					waitServing(t, again)
					mustSee(t, again, "two")
				})
			})
		}
	})
}

// A follower whose log contradicts the snapshot that the new leader sends it (hashicorp/raft issue
// 697) takes part again.
func TestDivergedFollowerRecovers(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		nodes := newCluster(t, 3, func(_ int, o *Options) {
			o.raftConfig = func(c *raft.Config) { c.TrailingLogs, c.SnapshotInterval = 1, time.Hour }
		})
		for i := range 10 {
			register(t, nodes[i%3], fmt.Sprint("before", i))
		}
		closeAll := func(nodes []*Node) {
			for _, n := range nodes {
				n.Close()
			}
		}
		closeAll(nodes)
		const tail = 1000
		end := addLostTail(t, nodes, tail)
		rest := []*Node{reopen(t, nodes[1]), reopen(t, nodes[2])}
		for i := range 10 {
			register(t, rest[i%2], fmt.Sprint("after", i))
		}
		for _, n := range rest {
			mustSee(t, n, "after9")
			if err := n.raft.Snapshot().Error(); err != nil {
				t.Fatal(err)
			}
		}
		// A leader may hold the next entries ready for the node that is away.  After a restart it has
		// only the snapshot.
		closeAll(rest)
		rest = []*Node{reopen(t, rest[0]), reopen(t, rest[1])}
		waitServing(t, rest...)
		if now := rest[0].raft.LastIndex(); end <= now {
			t.Fatalf("tail of the old leader ends at %d, the cluster is at %d: the test proves nothing", end, now)
		}
		old := reopen(t, nodes[0])
		waitServing(t, old)
		if old.disk.Snapshots.End().Index == 0 {
			t.Error("caught up without a snapshot: the test proves nothing")
		}
		old.Close()
		again := reopen(t, old)
		waitServing(t, again)
		for i := range 10 {
			mustSee(t, again, fmt.Sprint("before", i))
			mustSee(t, again, fmt.Sprint("after", i))
		}
	})
}

// addLostTail changes the logs of closed nodes as if all had elected the first one once more, and
// it had written n entries that reached nobody.  It returns the index of the last one.
func addLostTail(t *testing.T, nodes []*Node, n int) uint64 {
	t.Helper()
	currentTerm := []byte("CurrentTerm") // raft's key
	stores := make([]*storage.Log, len(nodes))
	term := uint64(0)
	for i, n := range nodes {
		d, err := openDisk(&n.opts)
		must(t, err)
		defer d.Close()
		stores[i] = d.Log
		was, err := stores[i].GetUint64(currentTerm)
		if err != nil {
			t.Fatal(err)
		}
		term = max(term, was+1)
	}
	for _, s := range stores {
		if err := s.SetUint64(currentTerm, term); err != nil {
			t.Fatal(err)
		}
	}
	last, err := stores[0].LastIndex()
	if err != nil {
		t.Fatal(err)
	}
	logs := make([]*raft.Log, n)
	for i := range logs {
		last++
		logs[i] = &raft.Log{Index: last, Term: term, Type: raft.LogCommand, Data: registration(t, "lost")}
	}
	if err := stores[0].StoreLogs(logs); err != nil {
		t.Fatal(err)
	}
	return last
}

// registration returns the data of a log entry that registers a name.
func registration(t *testing.T, name string) []byte {
	t.Helper()
	entry, err := fsm.EncodeEntry([]fsm.Command{{Kind: fsm.KindRegister, Name: name, URI: "PYRO:" + name + "@h:1"}})
	if err != nil {
		t.Fatal(err)
	}
	return entry
}

// A deposed leader's snapshot arrives while a request of the next leader waits.  The next leader
// has an older snapshot.  The follower ends with that leader's log, and commits nothing of its own
// wrong tail.
func TestSnapshotsOfTwoLeaders(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name string
		next func(f *follower) *call // waits while the deposed leader's snapshot is installed
	}{
		{"an older snapshot waits", func(f *follower) *call { return f.install(4, 3, strings.NewReader(f.snapshot(4))) }},
		{"entries wait", func(f *follower) *call { return f.append(5, 3, 2, 3) }},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			simulate(t, func(t *testing.T) {
				installed := make(chan struct{})
				f := newFollower(t, func(o *Options) {
					o.Observer.Snapshot = func(time.Duration, int64, error) { <-installed }
				})
				f.mustAccept(f.append(0, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1)) // "1 at 1" to "1 at 9", never committed
				first := f.install(5, 2, strings.NewReader(f.snapshot(5)))
				synctest.Wait() // raft writes the snapshot
				second := test.next(f)
				synctest.Wait()
				close(installed)
				f.mustAccept(first)
				f.mustAccept(second)
				f.mustAccept(f.append(2, 3, 2, 2)) // all in the snapshot
				f.mustAccept(f.append(4, 3, 2, 2, 3))
				synctest.Wait()
				f.expect(2, 2, 2, 2, 2, 2, 3)
			})
		})
	}
}

// A leader says what is committed before it has sent all of that.  The follower does not take its
// own wrong tail for it.
func TestLostTailIsNotApplied(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		f := newFollower(t)
		f.mustAccept(f.append(0, 2, 2, 2, 2, 2, 2)) // "2 at 4" and "2 at 5" are never committed
		f.mustAccept(f.append(3, 3))
		synctest.Wait()
		if got := f.machine.index(); got != 3 {
			t.Errorf("applied: got %d entries, want the 3 that the leader has compared", got)
		}
		f.mustAccept(f.append(3, 3, 3, 3, 3, 3))
		synctest.Wait()
		f.expect(2, 2, 2, 3, 3, 3, 3)
	})
}

// A leader's first heartbeat comes while a later term is written to the disk.  The node stays in
// the later one, since it votes there.
func TestTermNeverFalls(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		disk := slowDisk{writing: make(chan bool), done: make(chan bool)}
		f := newFollower(t, func(o *Options) {
			o.disk = func(s storage.Backend) storage.Backend { disk.Backend = s; return disk }
		})
		vote := f.call("vote", &raft.RequestVoteRequest{RPCHeader: leaderHeader, Term: 3}, nil)
		<-disk.writing
		heartbeat := make(chan raft.RPCResponse, 1)
		go f.transport.Heartbeat(raft.RPC{Command: &raft.AppendEntriesRequest{RPCHeader: leaderHeader, Term: 2}, RespChan: heartbeat})
		close(disk.done)
		if r := (<-vote.answer).Response.(*raft.RequestVoteResponse); !r.Granted {
			t.Errorf("vote: got %+v, want that it is granted", r)
		}
		if r := (<-heartbeat).Response.(*raft.AppendEntriesResponse); r.Success || r.Term != 3 {
			t.Errorf("heartbeat of the earlier term: got %+v, want a refusal in term 3", r)
		}
		if got := f.raft.CurrentTerm(); got != 3 {
			t.Errorf("term: got %d, want 3", got)
		}
	})
}

// slowDisk says when term 3 is to be written, and waits until it may be.
type slowDisk struct {
	storage.Backend
	writing, done chan bool
}

func (d slowDisk) SetUint64(key []byte, value uint64) error {
	if string(key) == "CurrentTerm" && value == 3 {
		d.writing <- true
		<-d.done
	}
	return d.Backend.SetUint64(key, value)
}

// follower is raft with a node's disk, state machine and transport.  It never stands for election,
// and hears only what the test sends it.
type follower struct {
	t         *testing.T
	machine   *machine
	requests  chan raft.RPC
	transport *raftext.Transport
	snapshots *storage.Snapshots
	dir       *storage.Dir
	raft      *raft.Raft
}

func newFollower(t *testing.T, change ...func(*Options)) *follower {
	t.Helper()
	o := testOptions(t, "127.0.0.1:0", 1, nil)
	o.timing = &timing{election: 24 * time.Hour, lease: time.Hour, request: time.Hour}
	for _, f := range change {
		f(&o)
	}
	if err := o.check(); err != nil {
		t.Fatal(err)
	}
	d, err := openDisk(&o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(d.Close)
	transport := raftext.New(t.Context(), raftext.Config{
		Stream: deafStream{make(chan struct{})}, Stable: d.Log, Writes: &d.Log.Background, Logger: raftext.NewLogger(o.Logger, nil),
		RequestTimeout: time.Hour, Snapshot: d.Snapshots.EndEntry, Covers: d.Snapshots.Covers, Durable: func(string, uint64) {},
		MaybePromoted: func(raft.ServerID, uint64, uint64) bool { return false },
	})
	f := &follower{
		t: t, machine: newMachine(func(err error) { t.Error(err) }, func(*fsm.View) {}),
		requests: make(chan raft.RPC), transport: transport, snapshots: d.Snapshots, dir: d.Dir,
	}
	t.Cleanup(func() { transport.NetworkTransport.Close() })
	f.machine.storeEvents(d.Events)
	d.Snapshots.Fail = f.machine.fail
	r, err := raft.NewRaft(o.newRaftConfig("follower", make(chan bool, 16)), f.machine, d.Log, transport.Stable, d.Snapshots, transport)
	if err != nil {
		t.Fatal(err)
	}
	f.raft = r
	t.Cleanup(func() { r.Shutdown().Error() })
	go transport.Serve(t.Context(), f.requests)
	return f
}

// call is a request to the follower.
type call struct {
	what   string
	answer chan raft.RPCResponse
}

func (f *follower) call(what string, command any, body io.Reader) *call {
	c := &call{what, make(chan raft.RPCResponse, 1)}
	go func() { f.requests <- raft.RPC{Command: command, Reader: body, RespChan: c.answer} }()
	return c
}

var leaderHeader = raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte("leader")}

// append sends one entry for each of terms, as the leader of a term does.  They follow the entry
// previous, which is of term 2.  The leader of term 3 has committed seven entries.
func (f *follower) append(previous, leader uint64, terms ...uint64) *call {
	r := &raft.AppendEntriesRequest{RPCHeader: leaderHeader, Term: leader, PrevLogEntry: previous, Entries: f.entries(previous+1, terms...)}
	if previous > 0 {
		r.PrevLogTerm = 2
	}
	if leader == 3 {
		r.LeaderCommitIndex = 7
	}
	return f.call(fmt.Sprintf("entries after %d", previous), r, nil)
}

// entries returns entries that each register a name made of their term and index.
func (f *follower) entries(first uint64, terms ...uint64) (logs []*raft.Log) {
	for i, term := range terms {
		index := first + uint64(i)
		logs = append(logs, &raft.Log{Index: index, Term: term, Type: raft.LogCommand,
			Data: registration(f.t, fmt.Sprintf("%d at %d", term, index))})
	}
	return logs
}

// snapshot returns one of n entries of term 2.
func (f *follower) snapshot(n int) string {
	m := newMachine(func(err error) { f.t.Error(err) }, func(*fsm.View) {})
	m.ApplyBatch(f.entries(1, slices.Repeat([]uint64{2}, n)...))
	s, err := m.Snapshot()
	if err != nil {
		f.t.Fatal(err)
	}
	var b strings.Builder
	if err := s.(*ownSnapshot).write(&b); err != nil {
		f.t.Fatal(err)
	}
	return b.String()
}

// install sends a snapshot of n entries, as the leader of a term does.
func (f *follower) install(n int, leader uint64, body io.Reader) *call {
	size := int64(len(f.snapshot(n)))
	return f.call(fmt.Sprintf("snapshot %d", n), &raft.InstallSnapshotRequest{
		RPCHeader: leaderHeader, SnapshotVersion: 1, Term: leader, LastLogIndex: uint64(n), LastLogTerm: 2,
		Configuration: raft.EncodeConfiguration(raft.Configuration{}), Size: size,
	}, io.LimitReader(body, size))
}

// expect compares the state with entries of these terms.
func (f *follower) expect(terms ...int) {
	f.t.Helper()
	if got := f.machine.index(); got != uint64(len(terms)) {
		f.t.Errorf("applied: got %d entries, want %d", got, len(terms))
	}
	view := f.machine.state.View()
	for i, term := range terms {
		if _, ok := view.Entry(fmt.Sprintf("%d at %d", term, i+1)); !ok {
			f.t.Errorf("entry %d of term %d is missing", i+1, term)
		}
	}
	if got := view.Count(); got != len(terms) {
		f.t.Errorf("state: got %d names, want %d", got, len(terms))
	}
}

func (f *follower) mustAccept(c *call) {
	f.t.Helper()
	a := <-c.answer
	accepted := false
	switch r := a.Response.(type) {
	case *raft.AppendEntriesResponse:
		accepted = r.Success
	case *raft.InstallSnapshotResponse:
		accepted = r.Success
	}
	if a.Error != nil || !accepted {
		f.t.Errorf("%s: refused, %v", c.what, a.Error)
	}
}

// deafStream is a network on which nothing ever comes.
type deafStream struct{ closed chan struct{} }

func (s deafStream) Accept() (net.Conn, error) { <-s.closed; return nil, net.ErrClosed }
func (s deafStream) Close() error              { close(s.closed); return nil }
func (deafStream) Addr() net.Addr              { return &net.TCPAddr{} }
func (deafStream) Dial(raft.ServerAddress, time.Duration) (net.Conn, error) {
	return nil, net.ErrClosed
}

func TestSnapshotRoundTrip(t *testing.T) {
	t.Parallel()
	var failed error
	m := newMachine(func(err error) { failed = err }, func(*fsm.View) {})
	entry, err := fsm.EncodeEntry([]fsm.Command{{Kind: fsm.KindInit, ClusterID: "c"}, {Kind: fsm.KindRegister, Name: "n", URI: "PYRO:n@h:1"}})
	if err != nil {
		t.Fatal(err)
	}
	m.ApplyBatch([]*raft.Log{{Index: 3, Type: raft.LogCommand, Data: entry}, {Index: 4, Type: raft.LogConfiguration}})
	s, err := m.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	var b bytes.Buffer
	if err := s.(*ownSnapshot).write(&b); err != nil {
		t.Fatal(err)
	}
	restored := newMachine(func(err error) { t.Error(err) }, func(*fsm.View) {})
	if err := restored.Restore(io.NopCloser(bytes.NewReader(b.Bytes()))); err != nil {
		t.Fatal(err)
	}
	if _, ok := restored.state.View().Entry("n"); !ok || restored.index() != 4 {
		t.Errorf("restored: got index %d, entry there: %v; want 4, true", restored.index(), ok)
	}
	for i := range b.Len() {
		bad := bytes.Clone(b.Bytes())
		bad[i] ^= 0x40
		if err := m.Restore(io.NopCloser(bytes.NewReader(bad))); err == nil && i < storage.StateHeaderBytes {
			t.Errorf("byte %d flipped: got nil, want an error", i)
		}
		if err := m.Restore(io.NopCloser(bytes.NewReader(b.Bytes()[:i]))); err == nil || failed == nil {
			t.Errorf("cut at %d: got %v, reported %v, want an error", i, err, failed)
		}
	}
}

// An entry that cannot be applied stops the node, and nothing after it is applied.
func TestUnknownEntryStops(t *testing.T) {
	t.Parallel()
	var failed error
	m := newMachine(func(err error) { failed = err }, func(*fsm.View) {})
	good, err := fsm.EncodeEntry([]fsm.Command{{Kind: fsm.KindNoop}})
	if err != nil {
		t.Fatal(err)
	}
	bad := bytes.Clone(good)
	bad[1] ^= 1
	m.ApplyBatch([]*raft.Log{{Index: 1, Data: good}, {Index: 2, Data: bad}, {Index: 3, Data: good}})
	if !errors.Is(failed, fsm.ErrCorrupt) || m.index() != 1 {
		t.Errorf("after a damaged entry 2: got index %d, %v, want 1, %v", m.index(), failed, fsm.ErrCorrupt)
	}
	m.Apply(&raft.Log{Index: 4, Data: good})
	if m.index() != 1 {
		t.Errorf("index after an entry behind it: got %d, want 1", m.index())
	}
	if _, err := m.Snapshot(); err == nil {
		t.Error("snapshot of a failed machine: got nil, want an error")
	}
}
