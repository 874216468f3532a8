package fsm

import (
	"testing"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/builds"
)

func TestProblemOutlastsVerdictsAndDrains(t *testing.T) {
	t.Parallel()
	s := New()
	member := func() Member {
		g, _ := s.View().Group("g")
		return g.Members[0]
	}
	join := Command{Kind: KindJoin, Name: "g", Member: Member{ID: "a", URI: "u"}}
	report := func(problem string, joined uint64) Command {
		return Command{Kind: KindReport, Name: "g", Member: Member{ID: "a", Joined: joined, Problem: problem}}
	}
	verdict := func(health Health, reason string) Command {
		return Command{Kind: KindHealth, Verdicts: []Verdict{{"g", "a", member().Joined, health, reason}}}
	}
	drain := Command{Kind: KindDrainMember, Name: "g", Member: Member{ID: "a"}}
	resume := Command{Kind: KindResumeMember, Name: "g", Member: Member{ID: "a"}}
	expect := func(reason string, commands ...Command) {
		t.Helper()
		for _, c := range commands {
			apply(t, s, c)
			s = restore(t, persist(t, s.View()))
		}
		if m := member(); m.Reason != reason || (m.Health == Alive) != (reason == "") {
			t.Fatalf("got %+v, want the reason %q", m, reason)
		}
	}
	joinUnready := Command{Kind: KindTransact, Steps: []Command{join, report("loading", 0)}}
	apply(t, s, Command{Kind: KindSetFormat, Format: readinessFormat - 1}, Command{Kind: KindJoin, Name: "g", Member: Member{ID: "b", URI: "v"}})
	if r := apply(t, s, joinUnready)[0]; r.Code != FormatNeeded {
		t.Fatalf("before the format has risen: got %+v", r)
	}

	expect("unready: loading", Command{Kind: KindSetFormat, Format: Format}, joinUnready)
	expect("timeout", verdict(Suspect, "timeout"))
	expect("unready: loading", verdict(Alive, ""))
	expect("unready: loading", drain, resume)
	expect(drainedReason, drain, report("", member().Joined))
	expect("", resume)
	expect("timeout", verdict(Suspect, "timeout"), report("no database", member().Joined))
	expect("unready: no database", verdict(Alive, ""))

	// A successor without a health check never reports, so it must not inherit a problem.
	predecessor := member().Joined
	expect("", drain, join, resume)
	expect("", report("late", predecessor))
}

func TestStandbyAllowsADrain(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		format  uint8
		problem string
		want    Code
	}{
		{standbyFormat, builds.Standing{Build: "v2", Since: 7}.String(), OK},
		{standbyFormat - 1, builds.Standing{Build: "v2", Since: 7}.String(), ConditionFailed},
		{standbyFormat, builds.Standing{Build: "v2", Obstacle: "standby v2 7"}.String(), ConditionFailed},
		{standbyFormat, "standby database is down", ConditionFailed},
	} {
		s := New()
		apply(t, s, Command{Kind: KindSetFormat, Format: tt.format},
			Command{Kind: KindJoin, Name: "g", Member: Member{ID: "a", URI: "u"}},
			Command{Kind: KindJoin, Name: "g", Member: Member{ID: "b", URI: "v"}})
		g, _ := s.View().Group("g")
		apply(t, s, Command{Kind: KindHealth, Verdicts: []Verdict{{"g", "b", g.Members[1].Joined, Suspect, UnreadyPrefix + tt.problem}}})
		if r := apply(t, s, Command{Kind: KindDrainMember, Name: "g", Member: Member{ID: "a"}})[0]; r.Code != tt.want {
			t.Errorf("format %d, beside %q: got %v, want %v", tt.format, tt.problem, r.Code, tt.want)
		}
	}
}
