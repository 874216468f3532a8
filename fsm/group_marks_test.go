package fsm

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

// marked is a state of the newest format, whose members have their leases' ids.
type marked struct {
	*testing.T
	*State
	now time.Duration
}

func newMarked(t *testing.T) *marked {
	m := &marked{T: t, State: smallState(t)}
	m.now = time.Duration(m.View().Time())
	m.do(Command{Kind: KindSetFormat, Format: Format})
	return m
}

func (m *marked) do(c Command) Result {
	c.Time = int64(m.now)
	return apply(m.T, m.State, c)[0]
}

func (m *marked) join(group, id string) {
	m.do(Command{Kind: KindGrantLease, Lease: Lease{ID: id, TTL: time.Second}})
	m.do(Command{Kind: KindTransact, Lease: Lease{ID: id}, Steps: []Command{{Kind: KindJoin, Name: group, Member: Member{URI: id}}}})
}

func (m *marked) expire(ids ...string) { m.do(Command{Kind: KindExpireLeases, Names: ids}) }

func (m *marked) expired() []ExpiredGroup {
	return slices.Collect(m.View().ExpiredGroups(int64(m.now)))
}

func TestExpiredGroup(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(m *marked){
		"a server returns and stops": func(m *marked) {
			m.join("shop", "c")
			m.do(Command{Kind: KindEndLeases, Names: []string{"c"}})
		},
		"the name is registered": func(m *marked) { m.do(Command{Kind: KindRegister, Name: "shop", URI: "u"}) },
		"the name is removed":    func(m *marked) { m.do(Command{Kind: KindRemove, Names: []string{"shop"}}) },
		"its prefix is removed":  func(m *marked) { m.do(Command{Kind: KindRemovePrefix, Name: "sh"}) },
		"a day passes":           func(m *marked) { m.now += markAge },
	} {
		m := newMarked(t)
		m.join("shop", "a")
		m.join("shop", "b")
		if m.expire("a"); len(m.expired()) != 0 {
			t.Fatalf("with a member left: got %v", m.expired())
		}
		m.expire("b")
		m.State = restore(t, persist(t, m.View().Portable()))
		m.do(Command{Kind: KindSetFormat, Format: Format})
		if got := m.expired(); len(got) != 1 || got[0].Name != "shop" || got[0].LastMember != "b" {
			t.Fatalf("got %v, want shop", got)
		}
		if end(m); len(m.expired()) != 0 {
			t.Errorf("%s: got %v", name, m.expired())
		}
	}
}

func TestExpiredGroupsAreBounded(t *testing.T) {
	t.Parallel()
	m := newMarked(t)
	for i := range maxExpired {
		m.join(fmt.Sprint("job", i), "a")
	}
	m.join("shop", "b")
	m.expire("a")
	m.expire("b")
	if got := m.expired(); len(got) != maxExpired || got[maxExpired-1].Name != "shop" {
		t.Errorf("got %d groups, want the latest %d", len(got), maxExpired)
	}
}

func TestDrainedMember(t *testing.T) {
	t.Parallel()
	m := newMarked(t)
	a := func() Member {
		g, _ := m.View().Group("shop")
		return g.Members[0]
	}
	want := func(when string, drained bool) {
		t.Helper()
		if a().IsDrained() != drained {
			t.Fatalf("%s: got %+v", when, a())
		}
	}
	order := func(kind Kind, id string) Code {
		return m.do(Command{Kind: kind, Name: "shop", Member: Member{ID: id}}).Code
	}
	applyVerdict := func(h Health, reason string) {
		m.do(Command{Kind: KindHealth, Verdicts: []Verdict{{"shop", "a", a().Joined, h, reason}}})
	}
	m.join("shop", "a")
	m.join("shop", "b")
	got := []Code{order(KindDrainMember, "a"), order(KindDrainMember, "a"), order(KindDrainMember, "b"), order(KindDrainMember, "c")}
	if !slices.Equal(got, []Code{OK, OK, ConditionFailed, UnknownName}) {
		t.Errorf("got the codes %v", got)
	}
	applyVerdict(Suspect, UnreadyPrefix+"x")
	want("after a report", true)
	applyVerdict(Suspect, "refused")
	want("when it is dead", false)
	applyVerdict(Alive, "")
	want("when it answers again", true)
	m.now += 2 * markAge
	m.expire("a")
	m.join("shop", "a")
	want("after a restart", true)
	order(KindResumeMember, "a")
	want("after it is put back", false)

	order(KindDrainMember, "a")
	m.expire("a")
	m.now += markAge
	m.join("shop", "a")
	applyVerdict(Alive, "")
	want("after a day's absence", false)
}
