package cluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/storage"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// copyOf returns options for a process on a copy of a node's directory as it is now, at an address
// of its own.
func copyOf(t testing.TB, n *Node) Options {
	t.Helper()
	o := n.opts
	o.DataDir = copyOfRunning(t, n)
	o.Listen, o.Advertise, o.cut = freeAddresses(t, 1)[0], "", nil
	return o
}

// mustBeDuplicate opens a node and fails the test unless it is refused, with an error that names
// its directory.
func mustBeDuplicate(t testing.TB, o Options) {
	t.Helper()
	if err := openAndEnd(t, o); !errors.Is(err, ErrDuplicate) || !strings.Contains(err.Error(), o.DataDir) {
		t.Errorf("second process of a node: got %v, want %v and the directory %s", err, ErrDuplicate, o.DataDir)
	}
}

// started waits until the cluster knows which process runs a node.
func started(t testing.TB, at, n *Node) {
	t.Helper()
	eventually(t, "the log has the node's start", func() error {
		if got, want := at.LocalView().Incarnation(n.ID()), n.guard.process().history.Latest(); got != want {
			return fmt.Errorf("incarnation %x, want %x", got, want)
		}
		return nil
	})
}

func TestCopiedDirectory(t *testing.T) {
	t.Parallel()
	for _, size := range []int{1, 3} {
		for _, stopped := range []bool{true, false} {
			t.Run(fmt.Sprintf("of %d, copied while stopped=%t", size, stopped), func(t *testing.T) {
				t.Parallel()
				simulate(t, func(t *testing.T) {
					nodes := newCluster(t, size)
					node := nodes[0]
					var o Options
					if stopped {
						node.Close()
						o = copyOf(t, node)
						node = reopen(t, node)
						waitServing(t, node)
					} else {
						started(t, node, node)
						o = copyOf(t, node)
					}
					mustBeDuplicate(t, o)
					mustBeDuplicate(t, o) // also if somebody tries again and again
					nodes[0] = node
					waitServing(t, nodes...)
					register(t, node, "after")

					o.DataDir = t.TempDir() // as the error says
					o.Join = append(o.Join, node.Address())
					fresh := open(t, o)
					eventually(t, "the process has joined as a new node", func() error { return isVoter(node, fresh.ID()) })
				})
			})
		}
	}
}

// The log arbitrates where no process can be asked: the copy of a directory whose node was started
// again is refused while that node is down.
func TestCopiedDirectoryWhileTheNodeIsDown(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		nodes := newCluster(t, 3)
		node := others(nodes, leaderOf(t, nodes...))[0]
		node.Close()
		o := copyOf(t, node)
		node = reopen(t, node)
		started(t, leaderOf(t, others(nodes, nodes[slices.IndexFunc(nodes, func(n *Node) bool { return n.ID() == node.ID() })])...), node)
		node.Close()
		mustBeDuplicate(t, o)
		waitServing(t, reopen(t, node))
	})
}

// A template of a machine in which a node was started once: one of the machines made from it may
// keep the id.
func TestCopiedBeforeForming(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		addresses := freeAddresses(t, 3)
		template := open(t, testOptions(t, addresses[0], 3, addresses))
		template.Close()
		var same []*Node
		for _, a := range addresses {
			o := copyOf(t, template)
			o.Listen = a
			if n, err := Open(t.Context(), o); err == nil {
				t.Cleanup(func() { n.Close() })
				same = append(same, n)
			} else if !errors.Is(err, ErrDuplicate) {
				t.Errorf("got %v, want %v", err, ErrDuplicate)
			}
		}
		eventually(t, "all but one end", func() error {
			running := 0
			for _, n := range same {
				select {
				case <-n.Done():
					if !errors.Is(n.Err(), ErrDuplicate) {
						t.Fatalf("ended with %v, want %v", n.Err(), ErrDuplicate)
					}
				default:
					running++
				}
			}
			if running != 1 {
				return fmt.Errorf("%d run", running)
			}
			return nil
		})
	})
}

// A node that was away while another process took its place ends when it comes back, and the other
// one stays.
func TestReturnOfTheSucceeded(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		wires := []*wire{{}, {}, {}}
		nodes := newCluster(t, 3, func(i int, o *Options) { o.cut = wires[i].down.Load })
		for _, leads := range []bool{false, true} {
			away := leaderOf(t, nodes...)
			if !leads {
				away = others(nodes, away)[0]
			}
			i := slices.Index(nodes, away)
			started(t, away, away)
			wires[i].cut(away)
			rest := others(nodes, away)
			leaderOf(t, rest...)
			o := copyOf(t, away)
			o.Join = []string{o.Listen, rest[0].Address(), rest[1].Address()}
			nextWire := new(wire) // the successor may be the leader in the second round
			o.cut = nextWire.down.Load
			next := open(t, o)
			waitServing(t, append(rest, next)...)
			wires[i].down.Store(false)
			if err := ended(t, away); !errors.Is(err, ErrDuplicate) {
				t.Errorf("the node that was away, leader=%t: got %v, want %v", leads, err, ErrDuplicate)
			}
			nodes[i], wires[i] = next, nextWire
			waitServing(t, nodes...)
			register(t, next, fmt.Sprint("after", leads))
		}
	})
}

// silent listens at an address and never answers, as a firewall that drops packets.
func silent(t testing.TB, address string) {
	t.Helper()
	listenAt(t, address)
}

func TestRestartIsNoDuplicate(t *testing.T) {
	t.Parallel()
	for name, occupy := range map[string]func(t *testing.T, address string){
		"nobody": func(*testing.T, string) {},
		"silent": func(t *testing.T, address string) { silent(t, address) },
		"other node": func(t *testing.T, address string) {
			open(t, testOptions(t, address, 1, nil))
		},
	} {
		t.Run("at another address, the old one has "+name, func(t *testing.T) {
			t.Parallel()
			simulate(t, func(t *testing.T) {
				nodes, addresses := newCluster(t, 3), freeAddresses(t, 3)
				for i, n := range nodes {
					n.Close()
					occupy(t, n.Address())
					o := n.opts
					o.Listen, o.Advertise, o.Join = addresses[i], "", addresses
					nodes[i] = open(t, o)
					waitServing(t, nodes...)
					eventually(t, "all have the new address on disk", func() error {
						for _, m := range nodes {
							if got := m.members.addressOf(raft.ServerID(n.ID())); got != o.Listen {
								return fmt.Errorf("%s at %s", got, m.ID())
							}
						}
						return nil
					})
				}
				register(t, nodes[0], "after")
			})
		})
	}
	t.Run("again and again", func(t *testing.T) {
		t.Parallel()
		simulate(t, func(t *testing.T) {
			nodes := newCluster(t, 3)
			for range 5 { // without waiting until the cluster knows
				for i, n := range nodes {
					n.Close()
					nodes[i] = reopen(t, n)
				}
			}
			waitServing(t, nodes...)
			for _, n := range nodes {
				started(t, nodes[0], n)
				eventually(t, "the directory forgets starts that are settled", func() error { return atLeast(1, len(n.guard.process().history)) })
			}
		})
	})
	t.Run("all, without a majority for long", func(t *testing.T) {
		t.Parallel()
		simulate(t, func(t *testing.T) {
			nodes := newCluster(t, 3)
			for _, n := range nodes {
				n.Close()
			}
			for range storage.MaxHistory + 5 {
				d, err := storage.OpenDir(nodes[0].opts.DataDir)
				if err != nil {
					t.Fatal(err)
				}
				if err := d.Close(); err != nil {
					t.Fatal(err)
				}
			}
			for i, n := range nodes {
				nodes[i] = reopen(t, n)
			}
			waitServing(t, nodes...)
			started(t, nodes[1], nodes[0])
		})
	})
}

// A directory that is older than what the node had acknowledged must not count as if it had kept
// its word: with one more failure acknowledged entries would be gone.
func TestRolledBackDirectory(t *testing.T) {
	t.Parallel()
	for _, leads := range []bool{false, true} {
		t.Run(fmt.Sprintf("leader=%t", leads), func(t *testing.T) {
			t.Parallel()
			simulate(t, func(t *testing.T) {
				nodes := newCluster(t, 3)
				node := leaderOf(t, nodes...)
				if !leads {
					node = others(nodes, node)[0]
				}
				started(t, node, node)
				o := copyOf(t, node)
				for i := range 10 {
					register(t, node, fmt.Sprint("name", i))
				}
				for _, n := range nodes {
					mustSee(t, n, "name9")
				}
				node.Close()
				rest := others(nodes, node)
				leaderOf(t, rest...)
				if err := openAndEnd(t, o); !errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), o.DataDir) {
					t.Errorf("old copy of a node's directory: got %v, want %v and the directory", err, ErrDamaged)
				}
				waitServing(t, append(rest, reopen(t, node))...)
			})
		})
	}
}

func TestLineage(t *testing.T) {
	t.Parallel()
	var l storage.History
	var starts []uint64
	for range 3 * storage.MaxHistory {
		l = l.Next()
		starts = append(starts, l.Latest())
	}
	if len(l) != storage.MaxHistory || l[0] != starts[0] || !slices.IsSorted(l) || l.Latest()>>32 != uint64(len(starts)) {
		t.Errorf("after %d starts: got %d, %x to %x", len(starts), len(l), l[0], l.Latest())
	}
	later := l[len(l)-1:].Next()
	for _, test := range []struct {
		name string
		l    storage.History
		i    uint64
		want bool
	}{
		{"nothing known", l, 0, true},
		{"its first", l, starts[0], true},
		{"itself", l, l.Latest(), true},
		{"one before the cluster saw the first", later, starts[0], true},
		{"a later start of a copy", l, l.Next().Latest(), false},
		{"the same start of a copy", l[:1].Next(), l[:1].Next().Latest(), false},
		{"none", nil, 1, false},
	} {
		if got := test.l.Follows(test.i); got != test.want {
			t.Errorf("%s: %x follows %x: got %t, want %t", test.name, test.l, test.i, got, test.want)
		}
	}
}

// The state machine's answer ends a process that nobody could tell from the right one before.
func TestSupersededByTheLog(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		n := newCluster(t, 1)[0]
		started(t, n, n)
		ctx, cancel := context.WithTimeout(t.Context(), limit)
		defer cancel()
		next := n.guard.process().history.Next()
		if _, err := n.Apply(ctx, fsm.Command{Kind: fsm.KindStartNode, Node: fsm.Node{ID: n.ID()}, Incarnations: next}); err != nil && !errors.Is(err, ErrStopped) {
			t.Error(err)
		}
		if err := ended(t, n); !errors.Is(err, ErrDuplicate) {
			t.Errorf("got %v, want %v", err, ErrDuplicate)
		}
	})
}

// copyOfRunning copies the directory of a node that may be writing.  A copy is not atomic, as a
// snapshot of a volume would be, so it is repeated until it is consistent.
func copyOfRunning(t testing.TB, n *Node) (dir string) {
	t.Helper()
	eventually(t, "a consistent copy", func() error {
		dir = t.TempDir()
		if err := os.CopyFS(dir, os.DirFS(n.opts.DataDir)); err != nil {
			return err
		}
		_, err := ReadStopped(dir)
		return err
	})
	return dir
}
