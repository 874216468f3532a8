package nameserver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/errcode"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testport"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/namingtest"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/protocol"
)

// proberBench is a prober in virtual time whose probes a test answers.
type proberBench struct {
	*Prober
	store  *namingtest.Store
	leader *namingtest.Leadership

	mu      sync.Mutex
	answers map[string]error // by object id or host; what is missing is alive
	probes  map[string]int   // by object id
	lists   int              // questions for a list of objects
	mute    bool             // servers do not tell which objects they have
	slow    time.Duration    // each probe takes so long
	current int
	most    int // at once
}

func newProberBench() *proberBench {
	b := &proberBench{store: newFakeStore(), leader: &namingtest.Leadership{}, answers: map[string]error{}, probes: map[string]int{}}
	b.leader.Store(true)
	b.Prober = &Prober{Store: b.store, Leader: b.leader, probe: ofStockServers(b.answer), list: b.answerList}
	return b
}

// ofStockServers returns the probe of servers that confirm nothing.
func ofStockServers(answer func(context.Context, python.URI) error) func(context.Context, python.URI, []string) (confirmation, error) {
	return func(ctx context.Context, uri python.URI, _ []string) (confirmation, error) {
		return unconfirmed, answer(ctx, uri)
	}
}

// answerList answers with all objects that ever joined at that server, but for those whose probes
// would be told that they are unknown.
func (b *proberBench) answerList(_ context.Context, daemon python.URI) ([]string, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.lists++
	if b.mute {
		return nil, &core.LocalError{Err: python.AttributeError.New("no registered")}
	}
	ids := []string{daemonID}
	for g := range b.store.State.View().Groups("") {
		for _, m := range g.Members {
			if u := uri(m.URI); protocol.Location(u) == protocol.Location(daemon) && b.answers[u.Object] == nil {
				ids = append(ids, u.Object)
			}
		}
	}
	return ids, b.answers[daemon.Host]
}

func (b *proberBench) answer(ctx context.Context, uri python.URI) error {
	b.mu.Lock()
	b.probes[uri.Object]++
	b.current++
	b.most = max(b.most, b.current)
	err, slow := cmp.Or(b.answers[uri.Host], b.answers[uri.Object]), b.slow
	b.mu.Unlock()
	if slow > 0 && !deadline.Sleep(ctx, slow) {
		err = ctx.Err()
	}
	switch err {
	case errHangs:
		<-ctx.Done()
		err = errSilent
	case errSleeps: // the whole process: timers are late
		deadline.Sleep(context.WithoutCancel(ctx), time.Minute)
		err = errSilent
	}
	b.mu.Lock()
	b.current--
	b.mu.Unlock()
	return err
}

func (b *proberBench) set(object string, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.answers[object] = err
}

func (b *proberBench) count(object string) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.probes[object]
}

// join makes objects members, each on a server of its own.
func (b *proberBench) join(t *testing.T, group string, objects ...string) {
	t.Helper()
	for _, o := range objects {
		b.joinAt(t, group, o, o)
	}
}

// joinAt makes objects of one server members.
func (b *proberBench) joinAt(t *testing.T, group, host string, objects ...string) {
	t.Helper()
	for _, o := range objects {
		b.store.Do(t, fsm.Command{Kind: fsm.KindJoin, Name: group, Member: fsm.Member{ID: o, URI: "PYRO:" + o + "@" + host + ":1"}})
	}
}

func (b *proberBench) health(t *testing.T, group, member string) fsm.Member {
	t.Helper()
	g, _ := b.store.State.View().Group(group)
	for _, m := range g.Members {
		if m.ID == member {
			return m
		}
	}
	t.Fatalf("no member %s in %+v", member, g)
	return fsm.Member{}
}

// run probes for so long in virtual time.
func (b *proberBench) run(t *testing.T, d time.Duration) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), d)
	defer cancel()
	if err := b.Run(ctx); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("run: got %v, want the context's cause", err)
	}
}

var (
	errRefused = &core.TransportError{Op: "connect", Err: &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}}
	errSilent  = &core.TransportError{Op: "handshake", Err: context.DeadlineExceeded}
	errHangs   = errors.New("answers when the context ends")
	errSleeps  = errors.New("answers long after the context has ended")
	errMissing = &core.TransportError{Op: "handshake", Err: refusal(errcode.UnknownObject)}
)

type refusal errcode.Code

func (r refusal) Error() string             { return "rejected: " + string(r) }
func (r refusal) RefusalCode() errcode.Code { return errcode.Code(r) }

func TestProber(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := newProberBench()
		b.join(t, "g", "alive", "refuses", "silent")
		b.set("refuses", errRefused)
		b.set("silent", errSilent)

		b.run(t, 490*time.Millisecond) // one round
		if m := b.health(t, "g", "refuses"); m.Health != fsm.Suspect || m.Reason != errRefused.Error() {
			t.Errorf("refusal: got %+v after one probe, want suspect with the reason", m)
		}
		if m := b.health(t, "g", "silent"); m.Health != fsm.Alive {
			t.Errorf("silence: got %+v after one probe, want alive", m)
		}
		b.run(t, 1100*time.Millisecond) // two rounds, and the beginning of a third, which judges
		if m := b.health(t, "g", "silent"); m.Health != fsm.Suspect {
			t.Errorf("silence: got %+v after two probes, want suspect", m)
		}
		if m := b.health(t, "g", "alive"); m.Health != fsm.Alive {
			t.Errorf("the living: got %+v, want alive", m)
		}
		if got := len(b.store.Commands()); got != 3+2 {
			t.Errorf("commands: got %d, want 3 joins and 2 verdicts: what stays as it is needs none", got)
		}

		b.set("refuses", nil)
		b.set("silent", nil)
		b.run(t, 2*time.Second)
		for _, id := range []string{"refuses", "silent"} {
			if m := b.health(t, "g", id); m.Health != fsm.Alive || m.Reason != "" {
				t.Errorf("%s: got %+v after a success, want alive", id, m)
			}
		}
	})
}

// What a member says goes into the log of all nodes.
func TestReasonIsShort(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := newProberBench()
		b.join(t, "g", "a")
		b.set("a", fmt.Errorf("%s: %w", strings.Repeat("é", 1<<20), errRefused))
		b.run(t, 490*time.Millisecond)
		if m := b.health(t, "g", "a"); m.Health != fsm.Suspect || m.Reason != strings.Repeat("é", maxReason) {
			t.Errorf("got health %v and a reason of %d bytes, want suspect and %d characters", m.Health, len(m.Reason), maxReason)
		}
	})
}

func TestProberCountsInARow(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := newProberBench()
		b.join(t, "g", "flaky")
		answers := []error{errSilent, nil, errSilent, nil, errSilent, errSilent}
		b.Prober.probe = ofStockServers(func(context.Context, python.URI) error {
			i := b.count("flaky")
			b.answer(t.Context(), python.URI{Object: "flaky"})
			if h := b.health(t, "g", "flaky").Health; h != fsm.Alive && i < len(answers) {
				t.Errorf("probe %d: got suspect after one silence", i)
			}
			return answers[min(i, len(answers)-1)]
		})
		b.run(t, 6*time.Second)
		if h := b.health(t, "g", "flaky").Health; h != fsm.Suspect {
			t.Error("got alive after two silences in a row")
		}
	})
}

func TestOnlyTheLeaderProbes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := newProberBench()
		b.join(t, "g", "a")
		b.leader.Store(false)
		ctx, cancel := context.WithCancel(t.Context())
		stopped := make(chan struct{})
		go func() { defer close(stopped); b.Run(ctx) }()
		advance := func() { deadline.Sleep(t.Context(), 10*time.Second); synctest.Wait() }
		if advance(); b.count("a") != 0 {
			t.Errorf("follower: got %d probes, want none", b.count("a"))
		}
		b.leader.Store(true)
		if advance(); b.count("a") < 18 || b.count("a") > 21 {
			t.Errorf("leader for 10 s: got %d probes, want 20", b.count("a"))
		}
		b.leader.Store(false)
		advance()
		before := b.count("a")
		if advance(); b.count("a") != before {
			t.Errorf("follower again: got %d more probes", b.count("a")-before)
		}
		cancel()
		<-stopped
	})
}

func TestWhoIsProbed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := newProberBench()
		b.store.Do(t, fsm.Command{Kind: fsm.KindRegister, Name: "single", URI: "PYRO:single@h:1"})
		b.store.Do(t, fsm.Command{Kind: fsm.KindRegister, Name: "tagged", URI: "PYRO:tagged@h:1", Tags: []string{"group:g"}})
		for _, uri := range []string{"PYRONAME:byname", "PYRONAME:byname@h", "PYROMETA:bytag", "PYRO:unix@./u:path"} {
			b.store.Do(t, fsm.Command{Kind: fsm.KindJoin, Name: "g", Member: fsm.Member{ID: uri, URI: uri}})
		}
		b.run(t, time.Second)
		if b.probes["tagged"] == 0 || len(b.probes) != 1 {
			t.Errorf("got probes %v, want of the member by tag only", b.probes)
		}
	})
}

// start runs the prober until the test ends.  The function that it returns lets time pass.
func (b *proberBench) start(t *testing.T) (advance func(time.Duration)) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	stopped := make(chan struct{})
	go func() { defer close(stopped); b.Run(ctx) }()
	t.Cleanup(func() { cancel(); <-stopped })
	return func(d time.Duration) {
		synctest.Sleep(d)
	}
}

// suspects counts the members of a group that are suspected.
func (b *proberBench) suspects(group string) (n int) {
	g, _ := b.store.State.View().Group(group)
	for _, m := range g.Members {
		if m.Health == fsm.Suspect {
			n++
		}
	}
	return n
}

// numbered returns names that end in 0, 1, 2 ...
func numbered(prefix string, n int) []string {
	names := make([]string, n)
	for i := range names {
		names[i] = fmt.Sprint(prefix, i)
	}
	return names
}

// TestProbesPerServer has 300 objects in one server, which gets the probes of one.
func TestProbesPerServer(t *testing.T) {
	t.Parallel()
	for _, mute := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			b := newProberBench()
			b.mute = mute
			b.joinAt(t, "g", "server", numbered("o", 300)...)
			b.run(t, 9900*time.Millisecond)
			probes := 0
			for _, n := range b.probes {
				probes += n
			}
			if probes != 20 || b.lists > 2 {
				t.Errorf("got %d probes and %d lists in 10 s, want 20 and no more than 2", probes, b.lists)
			}
			b.set("server", errRefused)
			if b.run(t, 490*time.Millisecond); b.suspects("g") != 300 {
				t.Errorf("the server died: got %d suspects after one probe, want all", b.suspects("g"))
			}
			b.set("server", nil)
			if b.run(t, 2*time.Second); b.suspects("g") != 0 {
				t.Errorf("the server is back: got %d suspects, want none", b.suspects("g"))
			}
		})
	}
}

// TestMissingObjects takes objects from a server that lives.
func TestMissingObjects(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := newProberBench()
		b.joinAt(t, "g", "server", numbered("o", 100)...)
		advance := b.start(t)
		advance(2 * time.Second)
		b.set("o77", errMissing) // its turn would come much later
		if advance(5500 * time.Millisecond); b.suspects("g") != 1 || b.health(t, "g", "o77").Health != fsm.Suspect {
			t.Errorf("got %d suspects, want the one that is missing", b.suspects("g"))
		}
		revision := b.store.State.View().Revision()
		advance(time.Minute)
		if got := b.store.State.View().Revision(); got != revision {
			t.Errorf("got %d more commands while nothing changed", got-revision)
		}
		b.set("o77", nil)
		if advance(5500 * time.Millisecond); b.suspects("g") != 0 {
			t.Errorf("it is back: got %d suspects, want none", b.suspects("g"))
		}
		// Another program with other objects took the port: the first probe tells, and the list
		// follows at once.
		for i := range 100 {
			b.set(fmt.Sprint("o", i), errMissing)
		}
		if advance(time.Second); b.suspects("g") != 100 {
			t.Errorf("another server: got %d suspects, want all", b.suspects("g"))
		}
	})
}

// TestMissingObjectsByTurns has a server that does not tell what it has: its objects are asked for
// one after the other.
func TestMissingObjectsByTurns(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := newProberBench()
		b.mute = true
		b.joinAt(t, "g", "server", numbered("o", 10)...)
		b.set("o7", errMissing)
		b.run(t, 5*time.Second)
		if b.suspects("g") != 1 || b.health(t, "g", "o7").Health != fsm.Suspect {
			t.Errorf("got %d suspects, want the one that is missing", b.suspects("g"))
		}
	})
}

// bury makes members of servers that nobody has heard of for long, 100 in each of the groups g0, g1
// ...
func (b *proberBench) bury(t *testing.T, objects []string) {
	t.Helper()
	for i, o := range objects {
		group := fmt.Sprint("g", i/100)
		b.join(t, group, o)
		b.store.Suspect(t, group, o)
		b.set(o, errHangs)
	}
	time.Sleep(time.Hour)
}

// TestOldMembers has servers that nobody has heard of for long.
func TestOldMembers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := newProberBench()
		old := numbered("old", 100)
		b.bury(t, old)
		advance := b.start(t)
		advance(5 * time.Minute)
		for _, o := range old {
			if n := b.count(o); n < 9 || n > 14 {
				t.Errorf("%s: got %d probes in 5 minutes, want 10 to 13", o, n)
			}
		}
		// Some come back: in silence, or joining again.
		b.set("old1", nil)
		if advance(35 * time.Second); b.health(t, "g0", "old1").Health != fsm.Alive {
			t.Error("a silent return was not seen within 35 s")
		}
		// It joins between two probes: one that is under way would count as the one at once.
		for n := b.count("old2"); b.count("old2") == n; {
			advance(time.Second)
		}
		advance(5 * time.Second)
		b.join(t, "g0", "old2")
		before := b.count("old2")
		if advance(time.Second); b.count("old2") == before || b.health(t, "g0", "old2").Health != fsm.Alive {
			t.Errorf("joined again: got %+v after %d probes, want alive for now, and a probe at once", b.health(t, "g0", "old2"), b.count("old2")-before)
		}
		if advance(3 * time.Second); b.health(t, "g0", "old2").Health != fsm.Suspect {
			t.Error("who joined and does not answer: got alive, want suspect")
		}
	})
}

// TestOldMembersDelayNobody has more of them than can be probed in time.
func TestOldMembersDelayNobody(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := newProberBench()
		b.bury(t, numbered("old", 2000))
		b.join(t, "g", "live")
		advance := b.start(t)
		advance(40 * time.Second)
		if b.most > maxDownProbes+1 {
			t.Errorf("got %d probes at once, want no more than %d of old members", b.most, maxDownProbes)
		}
		b.set("live", errRefused)
		if advance(time.Second); b.health(t, "g", "live").Health != fsm.Suspect {
			t.Error("a death was not seen within a second")
		}
	})
}

// A short absence ends soon, also without joining.
func TestShortAbsence(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := newProberBench()
		b.join(t, "g", "a")
		b.set("a", errRefused)
		time.AfterFunc(8*time.Second, func() { b.set("a", nil) })
		if b.run(t, 11*time.Second); b.health(t, "g", "a").Health != fsm.Alive {
			t.Error("got suspect 3 s after the return from an absence of 8 s")
		}
	})
}

// TestLocalErrors has a node whose own trouble makes probes fail: it must not say that the servers
// are dead.
func TestLocalErrors(t *testing.T) {
	t.Parallel()
	six := numbered("s", 6)
	tests := []struct {
		name    string
		fail    []string
		err     error
		after   time.Duration
		suspect int
	}{
		{"one is silent", six[:1], errHangs, 4 * time.Second, 1},
		{"half are silent", six[:3], errHangs, 4 * time.Second, 3},
		{"most are silent, perhaps as seen from here", six[:4], errHangs, 5 * time.Second, 0},
		{"and still are", six[:4], errHangs, 9 * time.Second, 4},
		{"no route, which fails at once", six, errSilent, 2 * time.Second, 0},
		{"most have ended", six, errRefused, time.Second, 6},
		{"the node was suspended", six[:1], errSleeps, 5 * time.Minute, 0},
		{"no file descriptors", six[:1], &net.OpError{Op: "dial", Err: syscall.EMFILE}, time.Minute, 0},
		{"names are not resolved", six[:1], &net.DNSError{Err: "server misbehaving", IsTemporary: true}, time.Minute, 0},
		{"there is no such host", six[:1], &net.DNSError{Err: "no such host", IsNotFound: true}, 2 * time.Second, 1},
		{"no usable certificate", six[:1], &core.LocalError{Err: errors.New("no certificate")}, time.Minute, 0},
	}
	for _, tt := range tests {
		synctest.Test(t, func(t *testing.T) {
			b := newProberBench()
			b.join(t, "g", six...)
			for _, o := range tt.fail {
				b.set(o, tt.err)
			}
			if b.run(t, tt.after); b.suspects("g") != tt.suspect {
				t.Errorf("%s: got %d suspects after %v, want %d", tt.name, b.suspects("g"), tt.after, tt.suspect)
			}
		})
	}
}

// Where all servers are on one machine, its silence says enough.
func TestOnlyOneHost(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := newProberBench()
		b.joinAt(t, "g", "h", "a", "b")
		b.set("h", errHangs)
		if b.run(t, 4*time.Second); b.suspects("g") != 2 {
			t.Errorf("got %d suspects after 4 s, want 2", b.suspects("g"))
		}
	})
}

// Silences do not count together that a loss of the majority lies between.
func TestSilencesBeforeATimeWithoutMajority(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := newProberBench()
		b.join(t, "g", "a")
		b.set("a", errSilent)
		time.AfterFunc(900*time.Millisecond, func() { b.store.Fail(namingtest.ErrDown) }) // after two probes
		time.AfterFunc(3*time.Second, func() { b.store.Fail(nil); b.set("a", nil) })
		b.run(t, 10*time.Second)
		if got := b.store.State.View().Revision(); got != 2 {
			t.Errorf("got %d verdicts, want none", got-2)
		}
	})
}

// A verdict speaks of the life of the member that was probed, not of one that joined meanwhile.
func TestVerdictOfAnEarlierLife(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := newProberBench()
		b.join(t, "g", "a")
		once := sync.OnceFunc(func() {
			b.store.Do(t, fsm.Command{Kind: fsm.KindLeave, Name: "g", Member: fsm.Member{ID: "a"}})
			b.join(t, "g", "a")
		})
		b.Prober.probe = ofStockServers(func(context.Context, python.URI) error {
			defer once()
			if b.health(t, "g", "a").Joined == 1 {
				return errRefused
			}
			return nil
		})
		b.run(t, 2*time.Second)
		// A later probe would heal the member, and thereby change AliveSince.
		if m := b.health(t, "g", "a"); m.Health != fsm.Alive || m.AliveSince > m.Joined {
			t.Errorf("got %+v, want it alive ever since it joined anew", m)
		}
	})
}

func TestProbesAreBoundedAndSpread(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := newProberBench()
		for i := range 500 {
			b.join(t, fmt.Sprint("g", i%10), fmt.Sprint("o", i))
		}
		b.slow = 800 * time.Microsecond // the last probe of a round, after 480 ms, ends before the next round: a server under probe is left out
		b.run(t, 10*time.Second)
		if b.most > 20 { // 500 probes of 0.8 ms in 25 batches
			t.Errorf("fast probes: got %d at once, want them spread over the interval", b.most)
		}
		for o, n := range b.probes {
			if n < 19 || n > 21 {
				t.Errorf("%s: got %d probes in 10 s, want 20", o, n)
			}
		}
		for i := range 1500 {
			b.join(t, fmt.Sprint("p", i%100), fmt.Sprint("p", i))
		}
		clear(b.probes)
		b.run(t, 10*time.Second)
		for o, n := range b.probes {
			if n < 5 || n > 6 {
				t.Errorf("%s, one of 2000: got %d probes in 10 s, want 5", o, n)
			}
		}
		time.AfterFunc(2*time.Second, func() { // The first round has a lower limit.
			b.mu.Lock()
			defer b.mu.Unlock()
			b.slow = time.Hour
		})
		b.run(t, 5*time.Second)
		if b.most != maxProbes {
			t.Errorf("hanging probes: got %d at once, want %d", b.most, maxProbes)
		}
	})
}

func TestNewLeaderPacesItsHandshakes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := newProberBench()
		b.join(t, "g", numbered("o", 500)...)
		b.slow = 150 * time.Millisecond
		b.run(t, time.Second)
		if b.most != maxFirstProbes {
			t.Errorf("got %d first probes at once, want %d", b.most, maxFirstProbes)
		}
	})
}

// Many members of one machine die at once: few commands carry all the verdicts.
func TestVerdictsShareCommands(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := newProberBench()
		r := proberRun{Prober: *b.Prober}
		r.setDefaults(newProbeClient(r.Proxy))
		for i := range 100 {
			b.join(t, "g", fmt.Sprint(i))
			r.verdicts <- fsm.Verdict{Group: "g", Member: fmt.Sprint(i), Joined: uint64(i + 2), Health: fsm.Suspect}
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		r.write(ctx)
		if c := b.store.Last(t); len(c.Verdicts) != 100 || b.store.State.View().Revision() != 102 {
			t.Errorf("got a command with %d verdicts and revision %d, want 100 in one", len(c.Verdicts), b.store.State.View().Revision())
		}
	})
}

func TestProberOutlivesTheStore(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := newProberBench()
		b.join(t, "g", "a")
		b.set("a", errRefused)
		b.store.Fail(namingtest.ErrDown)
		b.run(t, 5*time.Second)
		if b.count("a") != 0 {
			t.Errorf("got %d probes without a registry", b.count("a"))
		}
		b.store.Fail(nil)
		b.run(t, time.Second)
		if m := b.health(t, "g", "a"); m.Health != fsm.Suspect {
			t.Errorf("got %+v when the store is back, want suspect", m)
		}
	})
}

// TestClassifyProbe probes real servers of every kind.
func TestClassifyProbe(t *testing.T) {
	t.Parallel()
	good := namingtest.Listen(t, core.DaemonOptions{})
	guarded := namingtest.Listen(t, core.DaemonOptions{ValidateHandshake: func(context.Context, any) (any, error) {
		return nil, errors.New("no password")
	}})
	full := namingtest.Listen(t, core.DaemonOptions{MaxConnections: 1})
	for _, d := range []*core.Daemon{good, guarded, full} {
		if _, err := d.Register("o", &expose.Servant{Class: "O", Methods: newSubject().Servant().Methods}, expose.Options{}); err != nil {
			t.Fatal(err)
		}
		namingtest.Serve(t, d, make(chan struct{}))
	}
	holder := core.NewProxy(full.URI("o"), core.ProxyOptions{})
	defer holder.Close()
	if err := holder.Ping(t.Context()); err != nil {
		t.Fatal(err)
	}
	at := func(address string) python.URI { return uri("PYRO:o@" + address) }
	tests := []struct {
		name string
		uri  python.URI
		want probeResult
	}{
		{"alive", good.URI("o"), probeAlive},
		{"another object took the port", good.URI("other"), probeMissing},
		{"nobody listens", at(testport.Address(t)), probeRefused},
		{"accepts and says nothing", at(startRaw(t, func(net.Conn) {})), probeNoAnswer},
		{"hangs up", at(startRaw(t, func(c net.Conn) { c.Close() })), probeNoAnswer},
		{"speaks otherwise", at(startRaw(t, func(c net.Conn) { fmt.Fprint(c, "HTTP/1.1 400 Bad Request\r\n\r\n"+string(make([]byte, 100))) })), probeNoAnswer},
		{"no free workers", full.URI("o"), probeAlive},
		{"another handshake", guarded.URI("o"), probeAlive},
	}
	for _, tt := range tests {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		if tt.name == "accepts and says nothing" {
			cancel()
			ctx, cancel = context.WithTimeout(t.Context(), 50*time.Millisecond)
		}
		err := newProbeClient(core.ProxyOptions{}).connect(ctx, tt.uri)
		cancel()
		if got := classifyProbe(err); got != tt.want {
			t.Errorf("%s: got sign %d of %v, want %d", tt.name, got, err, tt.want)
		}
	}
}

// startRaw serves connections that are no Pyro.
func startRaw(t *testing.T, serve func(net.Conn)) string {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var work sync.WaitGroup
	work.Go(func() {
		for {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			defer c.Close()
			serve(c)
		}
	})
	t.Cleanup(func() { ln.Close(); work.Wait() })
	return ln.Addr().String()
}
