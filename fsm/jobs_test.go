package fsm

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand"
	"slices"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/testutil/tier"
)

// modelJob is an event that a cursor has not acknowledged.
type modelJob struct {
	due         int64
	attempts    int
	letter      uint64
	isScheduled bool
}

// jobsModel is a topic "t", whose cursors have the dead-letter topic "d", with one record for each job.
type jobsModel struct {
	now         int64
	first, last uint64
	due         map[uint64]int64
	pending     map[string]map[uint64]modelJob // by cursor
	dead        map[string]map[uint64]uint64   // by cursor: the offsets of the jobs, by those of their letters
	letters     uint64
	deadCreated uint64
}

// step changes the model at random, and returns the command that does the same.
func (m *jobsModel) step(r *rand.Rand) Command {
	m.now += int64(r.Intn(3))
	name := []string{"a", "b"}[r.Intn(2)]
	c := Command{Time: m.now, Name: "t", Cursor: &Cursor{Name: name, Dead: "d"}}
	pending := m.pending[name]
	number := 1 + uint64(r.Intn(int(m.last)+1))
	if numbers := slices.Sorted(maps.Keys(pending)); len(numbers) > 0 && r.Intn(5) > 0 {
		number = numbers[r.Intn(len(numbers))]
	}
	job, isPending := pending[number]
	switch choice := r.Intn(100); {
	case pending == nil:
		c.Kind, c.Cursor.Next = KindPutCursor, m.first
		m.pending[name], m.dead[name] = map[uint64]modelJob{}, map[uint64]uint64{}
		for n := m.first; n <= m.last; n++ {
			m.pending[name][n] = modelJob{due: m.due[n], isScheduled: m.due[n] > m.now}
		}
	case choice < 25:
		c.Kind = KindAppendDelayed
		for range 1 + r.Intn(3) {
			c.Events = append(c.Events, m.append(time.Duration(r.Intn(2)*r.Intn(200))))
		}
	case choice < 60:
		c.Kind, c.Cursor.Acked = KindAckJobs, []Range{{number, number}}
		delete(pending, number)
	case choice < 75:
		f := Failure{Number: number, Attempts: job.attempts + r.Intn(2), Retry: true, Delay: time.Duration(r.Intn(50))}
		f.Attempts = max(f.Attempts, 1)
		c.Kind, c.Failures = KindFailJobs, []Failure{f}
		if isPending && f.Attempts > job.attempts {
			pending[number] = modelJob{m.now + int64(f.Delay), f.Attempts, job.letter, true}
		}
	case choice < 85:
		c.Kind, c.Events, c.Letter, c.Expect = KindBury, make([]NewEvent, 1), &Letter{Number: number}, job.letter
		if isPending {
			m.letters++
			m.dead[name][m.letters] = number
			delete(pending, number)
		}
	case choice < 95:
		letter := m.letters - uint64(r.Intn(int(min(m.letters, 5))+1))
		number, isDead := m.dead[name][letter]
		c.Kind, c.Number, c.Requeues = KindRequeue, m.deadCreated, []Requeue{{Letter: letter, Number: max(number, 1)}}
		if isDead {
			pending[number] = modelJob{due: m.now, letter: letter, isScheduled: true}
			delete(m.dead[name], letter)
		}
	case choice < 97:
		m.first = min(m.first+uint64(r.Intn(20)), m.last+1)
		c.Kind, c.Number = KindPurge, m.first
		for _, jobs := range m.pending {
			maps.DeleteFunc(jobs, func(n uint64, j modelJob) bool { return n < m.first && j.letter == 0 })
		}
	case choice < 99:
		m.stepClock(int64(r.Intn(200) - 100))
		c.Kind, c.Number = KindSetClock, uint64(m.now)
	default:
		c.Kind = KindRemoveCursor
		delete(m.pending, name)
	}
	return c
}

func (m *jobsModel) append(delay time.Duration) NewEvent {
	m.last++
	if delay > 0 {
		m.due[m.last] = m.now + int64(delay)
	}
	for _, jobs := range m.pending {
		jobs[m.last] = modelJob{due: m.due[m.last], isScheduled: delay > 0}
	}
	return NewEvent{Delay: delay}
}

func (m *jobsModel) stepClock(by int64) {
	m.now += by
	for n := range m.due {
		m.due[n] += by
	}
	for _, jobs := range m.pending {
		for n, j := range jobs {
			j.due += by
			jobs[n] = j
		}
	}
}

// describe returns what a cursor must report.
func (m *jobsModel) describe(name string) string {
	var b Backlog
	var text string
	for _, n := range slices.Sorted(maps.Keys(m.pending[name])) {
		j := m.pending[name][n]
		switch {
		case !j.isScheduled:
			j.due = 0
			b.Ready++
			if b.Oldest == 0 {
				b.Oldest = n
			}
		case j.due > m.now:
			b.Waiting++
		default:
			b.Ready++
			if b.DueSince == 0 || j.due < b.DueSince {
				b.DueSince = j.due
			}
		}
		text += fmt.Sprintln(n, j)
	}
	return text + fmt.Sprintln(b, len(m.pending[name]), len(m.dead[name]))
}

func describeJobs(v *View, name string) (text string) {
	topic, _ := v.Topic("t")
	c, _ := topic.Cursor(name)
	for n := range topic.Last + 2 {
		if topic.IsPending(&c, n) {
			s, isScheduled := c.Schedule.Get(n)
			text += fmt.Sprintln(n, modelJob{s.Due, s.Attempts, s.Life(), isScheduled})
		}
	}
	pending, _ := topic.Pending(&c)
	_, dead := v.DeadLetters(&c)
	return text + fmt.Sprintln(topic.Backlog(&c, v.Time(), nil), pending, dead)
}

// The state agrees with the model, also after a snapshot, and no entry changes what a reader has.
func TestJobsAgainstModel(t *testing.T) {
	t.Parallel()
	r, s := rand.New(rand.NewSource(*seed)), New()
	apply(t, s, Command{Kind: KindSetFormat, Format: Format}, Command{Kind: KindPutTopic, Name: "t"}, Command{Kind: KindPutTopic, Name: "d"})
	m := &jobsModel{
		now: 1e6, first: 1, deadCreated: s.View().Revision(),
		due: map[uint64]int64{}, pending: map[string]map[uint64]modelJob{}, dead: map[string]map[uint64]uint64{},
	}
	for step := range 600 {
		earlier := s.View()
		snapshot := persist(t, earlier)
		var commands []Command
		for range 1 + r.Intn(6) {
			commands = append(commands, m.step(r))
		}
		apply(t, s, commands...)
		if !bytes.Equal(persist(t, earlier), snapshot) {
			t.Fatalf("seed %d, step %d: an earlier view has changed", *seed, step)
		}
		if step%10 == 0 {
			s = restore(t, persist(t, s.View()))
		}
		for name := range m.pending {
			if got, want := describeJobs(s.View(), name), m.describe(name); got != want {
				t.Fatalf("seed %d, step %d, cursor %s: %s", *seed, step, name, firstDifference(got, want))
			}
		}
	}
}

// jobsState has a topic "t" with a cursor "c".
func jobsState(t testing.TB, limits Limits) *State {
	s := New()
	apply(t, s, Command{Kind: KindSetFormat, Format: jobsFormat, Time: 1}, Command{Kind: KindPutTopic, Name: "t", Limits: limits},
		Command{Kind: KindPutCursor, Name: "t", Cursor: &Cursor{Name: "c"}})
	return s
}

func delayed(count int, delay time.Duration) Command {
	return Command{Kind: KindAppendDelayed, Name: "t", Events: slices.Repeat([]NewEvent{{Delay: delay}}, count)}
}

func TestWaitingJobsLeaveNoGaps(t *testing.T) {
	t.Parallel()
	s := jobsState(t, Limits{})
	apply(t, s, delayed(1, 0)) // it stays unacknowledged
	for n := uint64(3); n < 200; n += 2 {
		apply(t, s, delayed(1, time.Hour), delayed(1, 0), Command{Kind: KindAck, Name: "t", Cursor: &Cursor{Name: "c", Acked: []Range{{n, n}}}})
	}
	topic, _ := s.View().Topic("t")
	if c, _ := topic.Cursor("c"); len(c.Acked) != 1 || c.IsAcked(4) || !c.IsAcked(5) {
		t.Errorf("got the ranges %v, want one that passes over the waiting events", c.Acked)
	}
	empty, _ := s.View().WithoutEvents().Topic("t")
	c, _ := empty.Cursor("c")
	if pending, _ := empty.Pending(&c); pending != 0 || empty.Delayed(0) != 0 {
		t.Errorf("a backup without events has %d pending and %d delayed ones", pending, empty.Delayed(0))
	}
}

func TestDelayBeyondRetention(t *testing.T) {
	t.Parallel()
	known := delayed(1, time.Hour)
	known.Events[0].ID = "known"
	results := apply(t, jobsState(t, Limits{Age: time.Hour}),
		known, delayed(1, time.Hour+1),
		Command{Kind: KindPutTopic, Name: "t", Limits: Limits{Age: time.Minute}}, known,
		Command{Kind: KindTransactTopics, Steps: []Command{delayed(1, time.Hour)}}, delayed(1, 0))
	for i, want := range []Code{OK, DelayTooLong, OK, OK, OK, OK} {
		if results[i].Code != want {
			t.Errorf("command %d: got code %d, want %d", i, results[i].Code, want)
		}
	}
	if last := results[5].Number; last != 3 {
		t.Errorf("got %d events, want 3", last)
	}
}

func TestLimitOfDelays(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	s := jobsState(t, Limits{})
	for range MaxDelayed / 1000 {
		if r := apply(t, s, delayed(1000, time.Hour))[0]; r.Code != OK {
			t.Fatalf("below the limit: got %+v", r)
		}
	}
	want := func(when string, code Code, cursor string, commands ...Command) {
		t.Helper()
		if r := apply(t, s, commands...)[len(commands)-1]; r.Code != code || r.Text != cursor {
			t.Errorf("%s: got %+v, want code %d for %q", when, r, code, cursor)
		}
	}
	want("at the limit", TooManyWaiting, "", delayed(1, 1))
	want("without a delay", OK, "", delayed(1, 0))
	want("when they are due", TooManyWaiting, "c", Command{Kind: KindNoop, Time: int64(2 * time.Hour)}, delayed(1, 1))
	want("when one is done", OK, "", Command{Kind: KindAck, Name: "t", Cursor: &Cursor{Name: "c", Acked: []Range{{7, 7}}}}, delayed(1, 1))
}

// A snapshot of version 12 must be readable for ever.
func TestSnapshotOfJobs(t *testing.T) {
	t.Parallel()
	const golden = "7079726f66736d0c0a99030ca0010000000000039200000291000493080000039201000594020000000d9ba16404000000a001036401000b96010364ce0972025201010e9ba17402000000a00105cc8201010c960105cc82ced44b4e7701010b99a1630306a0a000a090a00291000291000291010594050a00900291040a940101009193a16404010594030802900a940401009193a16404030594050a00900492a164040291010392020202910103920303c18ea915"
	s := jobsState(t, Limits{})
	apply(t, s, Command{Kind: KindPutTopic, Name: "d"})
	group, deadCreated := &Cursor{Name: "c", Dead: "d"}, s.View().Revision()
	bury := func(number uint64) Command {
		return Command{Kind: KindBury, Name: "t", Cursor: group, Events: make([]NewEvent, 1), Letter: &Letter{Number: number}}
	}
	apply(t, s, delayed(4, 0), delayed(1, 9), bury(1), bury(2),
		Command{Kind: KindFailJobs, Name: "t", Cursor: group, Failures: []Failure{{Number: 3, Attempts: 2, Retry: true, Delay: 7}}},
		Command{Kind: KindAppend, Name: "d", Events: make([]NewEvent, 1)},
		Command{Kind: KindAck, Name: "t", Cursor: &Cursor{Name: "c", Acked: []Range{{4, 4}}}},
		Command{Kind: KindRequeue, Name: "t", Cursor: group, Number: deadCreated, Requeues: []Requeue{{1, 1, false}, {3, 4, true}}})
	snapshot := persist(t, s.View())
	if got := fmt.Sprintf("%x", snapshot); got != golden {
		t.Errorf("got\n%s\nwant\n%s", got, golden)
	}
	if again := persist(t, restore(t, snapshot).View()); !bytes.Equal(again, snapshot) {
		t.Errorf("restored: got\n%x", again)
	}
}

// Release 0.7 would take format 9 in a snapshot of version 12 for damage.
func TestSnapshotMarksFormat9(t *testing.T) {
	t.Parallel()
	s := jobsState(t, Limits{})
	apply(t, s, delayed(1, 9), Command{Kind: KindSetFormat, Format: 9})
	snapshot := persist(t, s.View())
	if got := snapshot[len(snapshotMagic)]; got != 13 {
		t.Errorf("got snapshot version %d, want 13", got)
	}
	if again := persist(t, restore(t, snapshot).View()); !bytes.Equal(again, snapshot) {
		t.Errorf("restored: got\n%x", again)
	}
}

func TestLetterInAnEvent(t *testing.T) {
	t.Parallel()
	letter := Letter{ID: "i", Topic: "t", Group: "g", Number: 300, Time: 4, Attempts: 5, Error: "e"}
	b := AppendEvent(nil, &Event{Number: 1, Time: 2, ID: "l", Key: "k", Data: []byte("d"), Letter: &letter})
	const want = "8000000000000001" + "0000000000000002" + "016c016b" + "0c016901740167ac0204050165" + "64"
	if got := fmt.Sprintf("%x", b[eventFrame:]); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	e, _, err := ParseEvent(b)
	if err != nil || e.Number != 1 || string(e.Data) != "d" || *e.Letter != letter {
		t.Errorf("got %+v, %v", e, err)
	}
}
