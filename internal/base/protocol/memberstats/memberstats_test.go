package memberstats

import (
	"errors"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

var errDatabase = errors.New("no database" + strings.Repeat(".", 1000))

// group has three members, of which the first is the suspect.
type group struct {
	Table
	meters [3]*Meter
}

var uris = []string{"a", "b", "c"}

func newGroup() *group { return &group{meters: [3]*Meter{NewMeter(), NewMeter(), NewMeter()}} }

func (g *group) call(i, n int, took time.Duration, err error) {
	for range n {
		c := g.meters[i].Begin(time.Now(), time.Time{})
		c.End(took, false, err)
	}
}

// report lets an interval pass, and returns the problems.
func (g *group) report(t *testing.T) (problems []string) {
	time.Sleep(Interval)
	for i, m := range g.meters {
		if _, err := g.Put("g", uris[i], new(m.Report())); err != nil {
			t.Fatal(err)
		}
	}
	for _, m := range g.Group("g", uris) {
		problems = append(problems, m.Problem)
	}
	return problems
}

func TestProblems(t *testing.T) {
	hang := func(timeout time.Duration, calls int) func(*group, int) {
		return func(g *group, round int) {
			var deadline time.Time
			if timeout > 0 {
				deadline = time.Now().Add(timeout)
			}
			if g.call(0, calls, 0, nil); round == 0 {
				g.meters[0].Begin(time.Now(), deadline)
			}
		}
	}
	for name, row := range map[string]struct {
		suspect func(g *group, round int)
		want    string
	}{
		"idle":  {func(*group, int) {}, ""},
		"fails": {func(g *group, _ int) { g.call(0, 20, 0, errDatabase) }, Failing},
		"fails its few trial calls": {func(g *group, round int) {
			if round < 10 || round%15 == 0 {
				g.call(0, 1, 0, errDatabase)
			}
		}, Failing},
		"has recovered": {func(g *group, round int) {
			if g.call(0, 5, 0, nil); round < 10 {
				g.call(0, 1000, 0, errDatabase)
			}
		}, ""},
		"is slow":                  {func(g *group, _ int) { g.call(0, 1, time.Second, nil) }, Slow},
		"hangs past a deadline":    {hang(time.Second, 20), Hung},
		"hangs without a deadline": {func(g *group, _ int) { hang(0, 0)(g, 0) }, Hung},
		"runs only one long job":   {hang(0, 0), ""},
		"has one long call":        {hang(time.Hour, 20), ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			g := newGroup()
			for round := range 500 {
				row.suspect(g, round)
				g.call(1, 20, 0, nil)
				g.call(2, 20, 0, nil)
				if got := g.report(t); round > 35 && !slices.Equal(got, []string{row.want, "", ""}) {
					t.Fatalf("a member that %s, round %d: got %q, want %q", name, round, got, row.want)
				}
			}
		})
	}
}

func TestOrdinaryExceptionsAreNoProblem(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for _, share := range []float64{0.05, 0.3, 0.9, 1} {
		for _, rate := range []int{1, 30} {
			synctest.Test(t, func(t *testing.T) {
				g := newGroup()
				for round := range 1000 {
					for range rate {
						g.call(r.IntN(3), 1, 0, map[bool]error{true: errDatabase}[r.Float64() < share])
					}
					if got := g.report(t); strings.Join(got, "") != "" || g.Service("g", uris).Problem != "" {
						t.Fatalf("share %v, rate %d, round %d: got %q", share, rate, round, got)
					}
				}
			})
		}
	}
}

// TestAllBeginToRaise: when the whole service begins to raise, the peers that get few calls look good only
// because of their earlier ones.  If their latest calls succeed, the busy member is the one that fails.
func TestAllBeginToRaise(t *testing.T) {
	for want, atPeers := range map[string]error{"": errDatabase, Failing: nil} {
		synctest.Test(t, func(t *testing.T) {
			g := newGroup()
			g.call(1, 20, 0, nil)
			g.call(2, 20, 0, nil)
			g.report(t)
			g.call(0, 18, 0, errDatabase)
			g.call(1, 2, 0, atPeers)
			g.call(2, 2, 0, atPeers)
			if got := g.report(t); got[0] != want {
				t.Errorf("the peers' latest calls end with %v: got %q, want %q for the first member", atPeers, got, want)
			}
		})
	}
}

// Unlike an ordinary exception, Unavailable says that the member is broken, even if all its peers are too.
func TestAllAreUnavailable(t *testing.T) {
	for _, text := range []string{
		"Unavailable: refused the call as unavailable: no database",
		"order: Unavailable: refused the call as unavailable: no database",
		"order: NoDatabase: refused the call as unavailable: no database", // a subclass
	} {
		synctest.Test(t, func(t *testing.T) {
			g := newGroup()
			for i := range uris {
				g.call(i, 20, 0, errors.New(text))
			}
			g.report(t)
			for _, m := range g.Group("g", uris) {
				if m.Problem != Failing || !strings.Contains(m.Evidence, "Unavailable") || strings.Contains(m.Evidence, "database") {
					t.Errorf("%s: got %q, %q", text, m.Problem, m.Evidence)
				}
			}
			g.call(0, 1, 0, nil)
			if got := g.report(t); got[0] != "" {
				t.Errorf("%s: after a success: got %q", text, got[0])
			}
		})
	}
}

func TestOwnExceptionNamedUnavailableIsOrdinary(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, text := range []string{"book: Unavailable: seat 12 is taken", "dial: ValueError: refused the call: bad number"} {
			g := newGroup()
			for i := range uris {
				g.call(i, 20, 0, errors.New(text))
			}
			if got := g.report(t); strings.Join(got, "") != "" {
				t.Errorf("%s: got %q", text, got)
			}
		}
	})
}

func TestFiguresRestartAndExpiry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup()
		for range 30 {
			g.call(0, 6, 250*time.Millisecond, nil)
			g.call(0, 2, 250*time.Millisecond, errDatabase)
			g.report(t)
		}
		if m := g.Group("g", uris)[0]; m.Calls != 4 || m.Errors != 1 || m.Mean != 250 || len(m.Total.Error) != maxError {
			t.Errorf("got %+v", m)
		}
		g.meters[0] = NewMeter()
		if g.report(t); g.Group("g", uris)[0].Calls != 0 {
			t.Errorf("after a restart: got %+v", g.Group("g", uris)[0])
		}
		if _, err := g.Put("g", "a", &Report{Seconds: math.NaN()}); err == nil {
			t.Error("NaN is accepted")
		}
		time.Sleep(2 * staleAfter)
		if g.Expire(); len(g.Group("g", uris)) != 0 {
			t.Error("silent members are still listed")
		}
	})
}

// An idle member, such as a drained one, says nothing about how calls fare now.
func TestOldCallsAreNoEvidence(t *testing.T) {
	for _, errs := range [][2]error{{nil, errDatabase}, {errDatabase, nil}} {
		synctest.Test(t, func(t *testing.T) {
			g := newGroup()
			for round := range 200 {
				err := errs[min(round/50, 1)]
				if round < 10 {
					g.call(0, 20, 0, err)
				}
				g.call(1, 20, 0, err)
				g.call(2, 20, 0, err)
				if got := g.report(t); strings.Join(got, "") != "" {
					t.Fatalf("round %d: got %q", round, got)
				}
			}
		})
	}
}

func TestBlockedObject(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var table Table
		var serial Serial
		ctx, meter := WithSerial(t.Context(), &serial), NewMeter()
		serial.Enter()
		time.Sleep(time.Minute)
		for _, want := range []string{Hung, ""} {
			_, err := table.Put("g", "a", new(AddSerial(ctx, meter.Report())))
			if got := table.Group("g", uris); err != nil || got[0].Problem != want {
				t.Errorf("got %+v, %v, want %q", got, err, want)
			}
			serial.Leave()
		}
	})
}

func TestLateReportIsNoRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup()
		var late Report
		for round := range 30 {
			g.call(0, 1, 0, errDatabase)
			g.call(1, 20, 0, nil)
			if g.report(t); round == 27 {
				late = g.meters[0].Report()
			}
		}
		if _, err := g.Put("g", "a", &late); err != nil {
			t.Fatal(err)
		}
		if got := g.report(t); got[0] != Failing {
			t.Errorf("got %q", got)
		}
	})
}

func TestAbandonedCalls(t *testing.T) {
	for name, row := range map[string]struct {
		timeout, took time.Duration
		late          uint64
	}{
		"canceled early":                      {10 * time.Second, 2 * time.Second, 0},
		"canceled just before the deadline":   {10 * time.Second, 9990 * time.Millisecond, 1},
		"canceled at once without a deadline": {0, 50 * time.Millisecond, 0},
		"a stock client has timed out":        {0, 5 * time.Second, 1},
	} {
		meter, now := NewMeter(), time.Now()
		var deadline time.Time
		if row.timeout > 0 {
			deadline = now.Add(row.timeout)
		}
		c := meter.Begin(now, deadline)
		c.Abandon(row.took)
		c.End(row.took, false, errDatabase)
		if r := meter.Report(); r.Errors != 0 || r.Running != 0 || r.Calls != row.late || r.Late != row.late {
			t.Errorf("%s: got %+v, want %d late calls and nothing else", name, r, row.late)
		}
	}
}

// These resemble the faults of a service, or are hard to tell from them.
func TestVerdicts(t *testing.T) {
	begin := func(g *group) Call { return g.meters[0].Begin(time.Now(), time.Time{}) }
	fourWait := func(usually time.Duration) func(*group, int) {
		return func(g *group, round int) {
			if round < 20 {
				g.call(0, 5, usually, nil)
			} else if round < 24 {
				begin(g)
			}
		}
	}
	for name, row := range map[string]struct {
		step func(g *group, round int)
		want string // from round 70 on; if empty, always
	}{
		"callers without timeouts hang": {fourWait(time.Millisecond), Hung},
		"long polls wait":               {fourWait(2 * time.Second), ""},
		"one burst is refused": {func(g *group, round int) {
			g.call(0, 5, 0, nil)
			for i := 0; round == 20 && i < 1000; i++ {
				c := begin(g)
				c.End(0, true, errDatabase)
			}
		}, ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			g := newGroup()
			for round := range 500 {
				row.step(g, round)
				g.report(t)
				if got := g.Service("g", uris); got.Problem != row.want && (round >= 70 || row.want == "") {
					t.Fatalf("%s, round %d: got %+v, want %q", name, round, got, row.want)
				}
			}
		})
	}
}

// The calls that an outage has lost are no overload once it is over, but an overload that comes in
// bursts stays one between them.
func TestVerdictAfterTrouble(t *testing.T) {
	for name, row := range map[string]struct {
		answers, refuses func(round int) bool
		want             string // from round 42 on
	}{
		"an outage has ended":   {func(r int) bool { return r < 20 || r >= 40 }, func(r int) bool { return r >= 20 && r < 40 }, ""},
		"an overload has ended": {func(int) bool { return true }, func(r int) bool { return r >= 20 && r < 40 }, ""},
		"bursts":                {func(int) bool { return true }, func(r int) bool { return r%5 == 0 }, Overloaded},
		"bursts after pauses":   {func(r int) bool { return r%10 < 2 }, func(r int) bool { return r%10 == 0 }, Overloaded},
	} {
		synctest.Test(t, func(t *testing.T) {
			g := newGroup()
			for round := range 70 {
				if row.answers(round) {
					g.call(0, 5, 0, nil)
				}
				for i := 0; row.refuses(round) && i < 20; i++ {
					c := g.meters[0].Begin(time.Now(), time.Time{})
					c.End(0, true, errDatabase)
				}
				g.report(t)
				if got := g.Service("g", uris); round >= 42 && got.Problem != row.want {
					t.Errorf("%s, round %d: got %+v, want %q", name, round, got, row.want)
					return
				}
			}
		})
	}
}

// A canary beside stock servers, which send no reports, does not stand for its service.
func TestVerdictNeedsMostMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup()
		for range 20 {
			for range 20 {
				c := g.meters[0].Begin(time.Now(), time.Time{})
				c.End(0, true, errDatabase)
			}
			g.report(t)
		}
		if got := g.Service("g", uris[:1]); got.Problem == "" {
			t.Error("the only member refuses all calls, and the service has no problem")
		}
		if got := g.Service("g", []string{uris[0], "a stock server", "another"}); got.Problem != "" {
			t.Errorf("beside stock servers: got %+v, want no verdict", got)
		}
	})
}

func TestExcusedRefusalsAreNoEvidence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup()
		for range 50 {
			c := g.meters[0].Begin(time.Now(), time.Time{})
			c.End(0, true, nil)
		}
		if got := g.report(t)[0]; got == "" {
			t.Fatal("a member that refuses all calls has no problem")
		}
		g.Excuse("g", uris[0])
		g.call(0, 1, time.Millisecond, nil)
		if got, verdict := g.report(t)[0], g.Service("g", uris[:1]); got != "" || verdict.Problem != "" {
			t.Errorf("got the problems %q and %+v, want none", got, verdict)
		}
	})
}

func TestFullServerOfStreamsIsHungOnlyIfTheyStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var table Table
		var r Report
		verdictsAfter := func(itemsPerReport uint64) (service, member string) {
			for range 20 {
				time.Sleep(Interval)
				r.Uptime += Interval.Seconds()
				r.Calls, r.Refused, r.Items = r.Calls+4, r.Refused+4, r.Items+itemsPerReport
				if _, err := table.Put("g", "a", new(r)); err != nil {
					t.Fatal(err)
				}
			}
			return table.Service("g", uris[:1]).Problem, table.Group("g", uris[:1])[0].Problem
		}
		if service, member := verdictsAfter(10); service != Overloaded || member != "" {
			t.Errorf("while the streams deliver, the service is %q and its member %q", service, member)
		}
		if service, member := verdictsAfter(0); service != Hung || member != Hung {
			t.Errorf("after the streams have stopped, the service is %q and its member %q", service, member)
		}
	})
}

func TestWorkingStreamDoesNotHideHangingCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var table Table
		r := Report{Calls: 100, Seconds: 1}
		for range 40 {
			time.Sleep(Interval)
			r.Uptime += Interval.Seconds()
			r.Items, r.Running, r.Oldest = r.Items+10, 8, r.Uptime
			if _, err := table.Put("g", "a", new(r)); err != nil {
				t.Fatal(err)
			}
		}
		if got := table.Service("g", uris[:1]).Problem; got != Hung {
			t.Errorf("the service is %q", got)
		}
	})
}
