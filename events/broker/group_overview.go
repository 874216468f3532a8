package broker

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/jobview"
)

const (
	// workTimeout is how long an overview waits for the leader.  The rest needs no other node.
	workTimeout = time.Second
	// maxShownBytes bounds the messages that an overview decodes, since the web UI polls it.
	maxShownBytes = 16 << 10
)

// ConsumerGroup implements [jobview.Inspector].
func (cs *cursors) ConsumerGroup(ctx context.Context, q jobview.Query) (*jobview.Group, error) {
	id, err := cs.idFor(ctx, q.Topic, q.Group)
	if err != nil {
		return nil, err
	}
	if !cs.isRunning() {
		return nil, errNotRunning()
	}
	asking, cancel := context.WithTimeout(ctx, workTimeout)
	defer cancel()
	g := &jobview.Group{Work: cs.leaderWork(asking, id)}

	view := cs.cluster.LocalView()
	t, x, err := subscriptionIn(view, id)
	if err != nil {
		return nil, jobview.ErrUnknownGroup
	}
	g.MaxAttempts = x.Tries

	var running []uint64
	if g.Work != nil {
		running = g.Work.Offsets
		for i := range g.Work.Running {
			job := &g.Work.Running[i]
			job.Content, _ = cs.contentOf(ctx, &t, &x, job.Offset)
		}
	}
	now := cs.timeOf(view)
	backlog := t.Backlog(&x, now, running)
	g.Ready, g.Delayed = backlog.Ready, backlog.Waiting
	g.Waiting = cs.waitingJobs(ctx, view, &t, &x, running)

	g.DeadTopic, g.DeadLetters = view.DeadLetters(&x)
	allowed, err := cs.auth.Allowed(ctx, subscribeAction)
	if err != nil {
		return nil, err
	}
	g.HidesLetters = !allowed(g.DeadTopic)
	if dead, exists := view.Topic(g.DeadTopic); exists && !g.HidesLetters {
		g.Letters, g.OlderLetters = cs.lettersBefore(ctx, &dead, &x, g.DeadLetters, q.LettersBefore)
	}
	return g, nil
}

// waitingJobs returns the first unscheduled jobs in the order of their offsets, followed by the
// first scheduled jobs in the order of their due times.
func (cs *cursors) waitingJobs(ctx context.Context, view *fsm.View, t *fsm.Topic, x *fsm.Cursor, running []uint64) []jobview.Job {
	const each = jobview.MaxListed / 2
	now := cs.timeOf(view)
	isRunning := func(number uint64) bool {
		_, found := slices.BinarySearch(running, number)
		return found
	}
	failed := map[uint64]int{} // attempts that ended without a retry, as when their worker died
	for f := range view.Failures(x, 0) {
		if !f.Running {
			failed[f.Number] = f.Attempts
		}
	}

	var queued, scheduled []jobview.Job
	for number := x.NextUnscheduled(t.First); number <= t.Last && len(queued) < each; number = x.NextUnscheduled(number + 1) {
		if isRunning(number) {
			continue
		}
		job := jobview.Job{Offset: number, Attempt: failed[number] + 1}
		var published int64
		job.Content, published = cs.contentOf(ctx, t, x, number)
		if published != 0 {
			job.Age = time.Duration(max(now-published, 0))
		}
		queued = append(queued, job)
	}
	for number, due := range x.Schedule.ByDue() {
		if len(scheduled) == each {
			break
		}
		if isRunning(number) {
			continue
		}
		s, _ := x.Schedule.Get(number)
		job := jobview.Job{
			Offset: number, Attempt: max(s.Attempts, failed[number]) + 1,
			Age: time.Duration(max(now-due, 0)), DueIn: time.Duration(max(due-now, 0)),
		}
		job.Content, _ = cs.contentOf(ctx, t, x, number)
		scheduled = append(scheduled, job)
	}
	return slices.Concat(queued, scheduled)
}

// lettersBefore returns a page of a subscription's dead letters, newest first, and the value of
// before for the next page, or 0.  The subscription has count letters in all.
func (cs *cursors) lettersBefore(ctx context.Context, dead *fsm.Topic, x *fsm.Cursor, count, before uint64) (letters []jobview.Letter, older uint64) {
	if before == 0 || before > dead.Last {
		before = dead.Last + 1
	}
	// The count ends the search early, since the topic may hold very many letters that were requeued.
	for number := before - 1; number >= dead.First && count > 0 && ctx.Err() == nil; number-- {
		if !x.CanRequeue(dead, fsm.Requeue{Letter: number}) {
			continue
		}
		if len(letters) == jobview.MaxListed {
			return letters, number + 1
		}
		count--
		e, found, _ := cs.readOne(ctx, dead.Name, number)
		if !found || e.Letter == nil { // it has just been purged, or this node lacks its file
			continue
		}
		letter := jobview.Letter{LetterID: e.ID, Offset: number, Died: time.Unix(0, e.Time), Attempts: e.Letter.Attempts, Error: e.Letter.Error}
		letter.Content = decodedContent(dead.Name, &e)
		letter.ID = e.Letter.ID
		letters = append(letters, letter)
	}
	return letters, 0
}

// contentOf reads a job, and also returns when it was published, or 0 if it cannot be read.
func (cs *cursors) contentOf(ctx context.Context, t *fsm.Topic, x *fsm.Cursor, number uint64) (_ jobview.Content, published int64) {
	scheduled, _ := x.Schedule.Get(number)
	e, found, _ := cs.readJob(ctx, t.Name, number, scheduled.Letter)
	if !found {
		return jobview.Content{Omitted: "cannot be read at this node"}, 0
	}
	return decodedContent(t.Name, &e), e.Time
}

func decodedContent(topic string, e *fsm.Event) jobview.Content {
	content := jobview.Content{ID: e.ID}
	if len(e.Data) > maxShownBytes {
		content.Omitted = fmt.Sprintf("%d kB, too large to show", len(e.Data)/1000)
		return content
	}
	stored := storedEvent(topic, e)
	message, err := stored.Message()
	if err != nil {
		content.Omitted = err.Error()
	}
	content.Message = message
	return content
}
