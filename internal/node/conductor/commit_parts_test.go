package conductor

import (
	"context"
	"encoding/json"
	"errors"
	"sync/atomic"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// catalogBytes is the size of a state that needs two records.
const catalogBytes = maxRecordBytes + 1000

// catalog is a counter with a large plain state, whose length has the count.
type catalog struct{ count atomic.Int64 }

// Change adds one.  Its reply is longer than the padding by the new count.
func (c *catalog) Change(padding int) []byte { return make([]byte, padding+int(c.count.Add(1))) }
func (c *catalog) GetState() []byte          { return make([]byte, catalogBytes+c.count.Load()) }
func (c *catalog) SetState(state []byte)     { c.count.Store(int64(len(state) - catalogBytes)) }

// catalogs is the object "catalog" in primary mode.
type catalogs struct{ *testbed }

func withCatalog(t *testing.T, f func(w catalogs)) {
	inTestbed(t, func(base *testbed) {
		w := catalogs{base}
		daemon, err := core.NewDaemon(w.listen("p"), core.DaemonOptions{})
		w.check(err)
		defer daemon.Close()
		_, err = daemon.Register("catalog", new(catalog), expose.Options{})
		w.check(err)
		go daemon.Serve(context.Background())
		w.define(ModePrimary)
		f(w)
	})
}

func (w catalogs) operate(method string, args ...any) {
	w.Helper()
	w.check(w.proxy("b", ObjectID).Call(w.Context(), method, nil, append([]any{"catalog"}, args...)...))
}

func (w catalogs) define(mode Mode) {
	w.Helper()
	text, _ := json.Marshal(Definition{Get: "get_state", Set: "set_state", Mode: mode, Members: []string{"PYRO:catalog@p:1"}})
	w.operate("define", string(text))
}

// change makes or repeats the only call of the nth client, which must get the count n.
func (w catalogs) change(n, padding int) {
	w.Helper()
	key := failover.Number{Session: [16]byte{byte(n)}, Sequence: 1, Floor: 1}
	var reply []byte
	w.check(w.proxy("b", "catalog").Call(key.Context(w.Context()), "change", &reply, padding))
	if got := len(reply) - padding; got != n {
		w.Fatalf("client %d got the count %d", n, got)
	}
}

func TestLargeStateIsWrittenWithoutOldReplies(t *testing.T) {
	withCatalog(t, func(w catalogs) {
		const oldClients, replyBytes, writes = 2, 512 << 10, 24
		for n := range oldClients {
			w.change(n+1, replyBytes)
		}
		var written atomic.Int64
		w.intercept.Store(new(func(c fsm.Command, apply func() (fsm.Result, error)) (fsm.Result, error) {
			for _, e := range c.Events {
				written.Add(int64(len(e.Data)))
			}
			return apply()
		}))
		for n := range writes {
			if n%5 == 0 { // no leader writes enough for a checkpoint
				w.elect("b")
			}
			w.change(oldClients+n+1, 0)
			if got := w.logBytesOf("catalog"); got > 2*compactBytes {
				w.Fatalf("after %d writes the log has %d bytes", n+1, got)
			}
		}
		if got := written.Load() / writes; got > catalogBytes*3/2 {
			t.Errorf("a write stores %d bytes on average, want about %d", got, catalogBytes)
		}
		w.change(1, replyBytes)
	})
}

func TestRepliesOfLargeCommitsSurvive(t *testing.T) {
	for name, event := range map[string]func(w catalogs){
		"an election": func(catalogs) {},
		"a save":      func(w catalogs) { w.operate("save") },
		"a load":      func(w catalogs) { w.operate("load", stateFile(make([]byte, catalogBytes+2))) },
		"a switch whose purge fails": func(w catalogs) {
			w.intercept.Store(new(func(c fsm.Command, apply func() (fsm.Result, error)) (fsm.Result, error) {
				if c.Kind == fsm.KindPurge {
					return fsm.Result{}, errors.New("no quorum")
				}
				return apply()
			}))
			w.define(ModeActive)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withCatalog(t, func(w catalogs) {
				w.change(1, maxRecordBytes)
				w.change(2, 0)
				event(w)
				w.elect("b")
				w.change(1, maxRecordBytes)
				w.change(2, 0)
				w.change(3, 0)
			})
		})
	}
}

func TestLeaderDiesDuringLargeCommit(t *testing.T) {
	for name, written := range map[string]int64{"first part": 1, "second part": 2, "last part": 3} {
		t.Run(name, func(t *testing.T) {
			withCatalog(t, func(w catalogs) {
				w.change(1, 0)
				var parts atomic.Int64
				w.intercept.Store(new(func(c fsm.Command, apply func() (fsm.Result, error)) (fsm.Result, error) {
					r, err := apply()
					isPart := c.Kind == fsm.KindAppend && recordKind(c.Events[0].Data[0]) == recordCommitPart
					if isPart && parts.Add(1) == written {
						w.elect("b")
						return fsm.Result{}, errors.New("unknown outcome")
					}
					return r, err
				}))
				w.change(2, maxRecordBytes)
				if parts.Load() < written {
					w.Fatal("the leader has not died")
				}
				w.elect("a")
				w.change(2, maxRecordBytes)
				w.change(3, 0)
			})
		})
	}
}
