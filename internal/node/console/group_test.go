package console_test

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/jobview"
	"github.com/pyro-cluster/pyro-cluster/internal/node/console"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/consoletest"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

const traceback = `Traceback (most recent call last):
  File "worker.py", line 3, in build
    load(job)
KeyError: 'first'

During handling of the above exception, another exception occurred:

Traceback (most recent call last):
  File "worker.py", line 5, in build
    raise LookupError("no such <customer>")
LookupError: no such <customer>`

// builders is a broker with that one consumer group, of the topic reports.
type builders struct {
	console.Events
	group    jobview.Group
	requeued []string
}

func (b *builders) ConsumerGroup(_ context.Context, q jobview.Query) (*jobview.Group, error) {
	if q.Topic != "reports" || q.Group != "builders" {
		return nil, jobview.ErrUnknownGroup
	}
	return &b.group, nil
}

func (b *builders) Requeue(_ context.Context, topic, group, id string) (int, error) {
	b.requeued = append(b.requeued, topic+" "+group+" "+id)
	return 1, nil
}

func newBuilders(n *consoletest.Node) *builders {
	n.Do(fsm.Command{Kind: fsm.KindPutTopic, Name: "reports"}, fsm.Command{Kind: fsm.KindPutCursor, Name: "reports", Cursor: &fsm.Cursor{Name: "builders"}})
	return &builders{group: jobview.Group{
		MaxAttempts: 3, Ready: 5000, Delayed: 1, DeadLetters: 1, DeadTopic: "dead.reports.builders",
		Work: &jobview.Work{
			WorkerCount: 1, Workers: []jobview.Worker{{Name: "web-1, pid 7", Address: "10.0.0.7:4711", Identity: "builder", Connected: time.Hour, Running: 1}},
			Offsets: []uint64{4}, Running: []jobview.Job{{Offset: 4, Attempt: 2, Worker: "web-1, pid 7", Age: 48 * time.Second, Message: "march"}},
		},
		Waiting: []jobview.Job{
			{Offset: 5, Attempt: 1, Age: 3 * time.Second, ID: "r-5", Message: "april"},
			{Offset: 6, Attempt: 4, Message: "june"},
			{Offset: 2, Attempt: 3, DueIn: 5 * time.Minute, Omitted: "900 kB, too large to show"},
		},
		Letters: []jobview.Letter{{LetterID: "7/1", Died: time.Now(), Attempts: 3, Error: traceback, Message: "may"}},
	}}
}

const groupPath = "/group?topic=Reports&name=builders"

func TestPageOfConsumerGroup(t *testing.T) {
	inBubble(t, func(t *testing.T, n *consoletest.Node) {
		b := newBuilders(n)
		p := n.Serve(console.Options{Events: b, Conditions: func() []naming.Condition {
			return []naming.Condition{{Kind: "subscription_lagging", Topic: "reports", Subscription: "builders", What: "builders lags", Do: "Add workers"}}
		}})
		wantText(t, p, groupPath,
			"builders lags. Add workers.",
			"1 running, 5,000 ready, 1 delayed, 1 dead . A job gets up to 3 attempts.",
			"web-1, pid 7 10.0.0.7:4711 busy builder 1 60 min",
			"4 march web-1, pid 7 2 48 s",
			"5 april id r-5 1 ready for 3 s 6 june – dead, once a worker asks for a job 2 900 kB, too large to show 3 due in 5 min These are the first 3 of 5,001.",
			"may LookupError: no such <customer> Traceback")

		b.group.Ready, b.group.Delayed = 0, 213
		b.group.Work.Workers[0].Silent = true
		wantText(t, p, groupPath, "These are the first 3 of 213.", "10.0.0.7:4711 silent")

		b.group.Work, b.group.HidesLetters, b.group.Letters = nil, true, nil
		wantText(t, p, groupPath, "Only the leader knows the workers", "you need the permission subscribe")

		for path, want := range map[string]int{"/group?topic=reports&name=nobody": http.StatusNotFound, groupPath + "&before=x": http.StatusBadRequest} {
			if got := get(p, path).Code; got != want {
				t.Errorf("%s: got %d, want %d", path, got, want)
			}
		}
	})
}

const groupTraceback = `  + Exception Group Traceback (most recent call last):
  |   File "worker.py", line 9, in build
  |     async with asyncio.TaskGroup() as tasks:
  | ExceptionGroup: unhandled errors in a TaskGroup (1 sub-exception)
  +-+---------------- 1 ----------------
    | Traceback (most recent call last):
    |   File "worker.py", line 3, in load
    |     raise KeyError("first")
    | KeyError: 'first'
    +------------------------------------`

func TestHeadlineOfDeadLetter(t *testing.T) {
	inBubble(t, func(t *testing.T, n *consoletest.Node) {
		b := newBuilders(n)
		p := n.Serve(console.Options{Events: b})
		for text, headline := range map[string]string{
			groupTraceback:                       "KeyError: 'first'",
			traceback + "\n\n" + groupTraceback:  "KeyError: 'first'",
			"no such address\n" + groupTraceback: "no such address",
			strings.Repeat("é", 1000):            strings.Repeat("é", 200) + "…",
		} {
			b.group.Letters[0].Error = text
			wantText(t, p, groupPath, "may "+headline)
		}
	})
}

func TestRequeueButton(t *testing.T) {
	const ask = "/change?do=requeue&topic=reports&group=builders"
	inBubble(t, func(t *testing.T, n *consoletest.Node) {
		b, joe, denied := newBuilders(n), &person{t: t, name: "joe"}, ""
		joe.page = n.Serve(joe.options(console.Options{Events: b, Authorize: func(_ context.Context, action, name string) error {
			if action == denied {
				return errors.New("joe may not " + action + " " + name)
			}
			return nil
		}}))
		synctest.Wait()
		hasButton := func() bool { return strings.Contains(get(joe.page, groupPath).Body.String(), "do=requeue") }
		if !hasButton() {
			t.Error("the page has no button")
		}
		wantText(t, joe.page, ask+"&letter=7/1", "pyro-cluster events requeue --id 7/1 --durable builders reports")
		one, all := form(get(joe.page, ask+"&letter=7/1").Body.String()), form(get(joe.page, ask).Body.String())

		for _, denied = range []string{"publish", "subscribe"} {
			if got := joe.post("/change", all).Code; got != http.StatusForbidden || hasButton() {
				t.Errorf("without the permission %s, got %d, and a button: %v", denied, got, hasButton())
			}
		}
		denied = ""
		wantText(t, joe.page, joe.post("/change", one).Header().Get("Location"), "Dead letters")
		joe.post("/change", all)
		one.Del("letter") // the token for one letter must not do for all
		joe.post("/change", one)
		if want := []string{"reports builders 7/1", "reports builders "}; !slices.Equal(b.requeued, want) {
			t.Errorf("got %q, want %q", b.requeued, want)
		}
	})
}

func TestDeadLetterIsShownWhole(t *testing.T) {
	inBubble(t, func(t *testing.T, n *consoletest.Node) {
		b, joe := newBuilders(n), &person{t: t, name: "joe"}
		data := strings.Repeat("é", 300) + "<end>"
		b.group.Letters[0].Message, b.group.Letters[0].Offset = data, 12
		joe.page = n.Serve(joe.options(console.Options{Events: b}))
		wantText(t, joe.page, groupPath, strings.Repeat("é", 100)+"… "+data)
		if page := get(joe.page, groupPath).Body.String(); !strings.Contains(page, "&amp;offset=12") {
			t.Errorf("the link does not say where the letter is:\n%s", page)
		}
		wantText(t, joe.page, "/change?do=requeue&topic=reports&group=builders&letter=7/1&offset=12", data, "after 3 attempts Error LookupError")
	})
}

func TestReasonIsLoggedAtAnyLevel(t *testing.T) {
	inBubble(t, func(t *testing.T, n *consoletest.Node) {
		var log strings.Builder
		joe := &person{t: t, name: "joe"}
		joe.page = n.Serve(joe.options(console.Options{Events: newBuilders(n), Logger: slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelError}))}))
		synctest.Wait()
		fields := form(get(joe.page, "/change?do=requeue&topic=reports&group=builders").Body.String())
		fields.Set("reason", "fixed")
		joe.post("/change", fields)
		if !strings.Contains(log.String(), "by=joe reason=fixed topic=reports") {
			t.Errorf("got the log %q", log.String())
		}
	})
}
