package broker

import (
	"context"
	"sync"

	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

// part is a sequence of consecutive events of a call.
type part struct {
	first  int // index of the part's first event in the call
	events []protocol.Submission
}

// splitDurable returns an append command for each topic of the events that is durable in v, and the
// remaining events. It omits the topics in denied. The Sequence of a command is the index of its
// first event.
func splitDurable(v *fsm.View, events []protocol.Submission, denied []protocol.AppendResult) (commands []fsm.Command, others []part) {
	if !v.HasTopics() && len(denied) == 0 {
		return nil, []part{{0, events}}
	}
	const other, left = -1, -2
	places := map[string]int{} // index in commands, by topic; other if it is not durable, left if it is denied
	for i := range denied {
		places[denied[i].Topic] = left
	}
	place := func(i int) int {
		topic := foldTopic(events[i].Topic)
		p, known := places[topic]
		if !known {
			p = other
			if _, ok := v.Topic(topic); ok {
				p = len(commands)
				commands = append(commands, fsm.Command{Kind: fsm.KindAppend, Name: topic, Sequence: uint64(i)})
			}
			places[topic] = p
		}
		return p
	}
	for i, p := 0, other; i < len(events); i++ {
		e := &events[i]
		if i == 0 || e.Topic != events[i-1].Topic {
			p = place(i)
		}
		if p >= 0 {
			commands[p].Events = append(commands[p].Events, fsm.NewEvent{Data: e.Data()})
			continue
		}
		if p == left {
			continue
		}
		if n := len(others); n > 0 && others[n-1].end() == i {
			others[n-1].events = events[others[n-1].first : i+1]
			continue
		}
		others = append(others, part{i, events[i : i+1]})
	}
	return commands, others
}

func (p *part) end() int { return p.first + len(p.events) }

// appendOne is [durable.apply] for an append, with admission control. The log of a replicated object
// is exempt, so that publishers cannot stall it: its few members wait for each append.
func (d *durable) appendOne(ctx context.Context, c fsm.Command) (fsm.Result, error) {
	if !d.isRunning() {
		return fsm.Result{}, errNotRunning()
	}
	if t, _ := d.cluster.LocalView().Topic(c.Name); t.Settings != protocol.ObjectLog {
		admitted, err := d.admit(ctx, c)
		if err != nil {
			return fsm.Result{}, err
		}
		defer admitted.release()
	}
	return d.apply(ctx, c)
}

// appendAll applies append commands concurrently, and returns the outcome of each. The error is
// that of [durable.admit].
func (d *durable) appendAll(ctx context.Context, commands []fsm.Command) ([]protocol.AppendResult, error) {
	if len(commands) == 0 {
		return nil, nil
	}
	admitted, err := d.admit(ctx, commands...)
	if err != nil {
		return nil, err
	}
	defer admitted.release()
	ctx, cancel := deadline.After(ctx, applyTimeout)
	defer cancel()
	results := make([]protocol.AppendResult, len(commands))
	run := func(i int) {
		c := &commands[i]
		r, err := d.cluster.Apply(ctx, *c)
		if r.Code == fsm.DiskFull {
			r.Text = d.fullNode(r)
		}
		results[i] = protocol.AppendResult{Topic: c.Name, Count: len(c.Events), Code: r.Code, Text: r.Text, Unsure: err != nil}
	}
	var running sync.WaitGroup
	for i := range commands[1:] {
		running.Go(func() { run(i + 1) })
	}
	run(0) // the first command needs no goroutine, and is usually the only one
	running.Wait()
	return results, nil
}

// resultList returns results as the value that a client decodes into a []protocol.AppendResult.
func resultList(results []protocol.AppendResult) any {
	list := make([]any, len(results))
	for i, k := range results {
		list[i] = map[string]any{"topic": k.Topic, "count": k.Count, "code": int64(k.Code), "text": k.Text, "unsure": k.Unsure, "denied": k.Denied}
	}
	return list
}
