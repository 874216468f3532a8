package events

import (
	"context"
	"sync"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/deadline"
)

// kept is what became of the events that a call published to a durable topic, or to one that was
// denied.
type kept struct {
	Topic string `pyro:"topic"` // as the state has it
	Count int    `pyro:"count"` // events
	// Code and Text are those of the [fsm.Result]: zero if the topic has the events.
	Code fsm.Code `pyro:"code"`
	Text string   `pyro:"text"`
	// Unsure says that the node does not know. The publisher can ask any node again.
	Unsure bool `pyro:"unsure"`
	// Denied says why the publisher may not publish to the topic, which need not be a durable one
	// then.
	Denied string `pyro:"denied"`
}

// err returns why the topic did not take the events, or nil.
func (k *kept) err() error {
	if k.Denied != "" {
		return python.PermissionError.New("%s", k.Denied)
	}
	return refusal(k.Topic, fsm.Result{Code: k.Code, Text: k.Text})
}

// part is events of a call that follow each other.
type part struct {
	first  int // place of the first one in the call
	events []submission
}

// divide returns a command for each durable topic that v has among those of the events, and the
// other events. It leaves out those for topics in denied. The Sequence of a command is the place of
// its first event.
func divide(v *fsm.View, events []submission, denied []kept) (commands []fsm.Command, others []part) {
	if !v.HasTopics() && len(denied) == 0 {
		return nil, []part{{0, events}}
	}
	const other, left = -1, -2
	places := map[string]int{} // in commands, by topic; other for one that is not durable, left for one that is left out
	for i := range denied {
		places[denied[i].Topic] = left
	}
	place := func(i int) int {
		topic := foldTopic(events[i].topic)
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
		if i == 0 || e.topic != events[i-1].topic {
			p = place(i)
		}
		if p >= 0 {
			data := append([]byte{e.serializer}, e.payload...)
			commands[p].Events = append(commands[p].Events, fsm.NewEvent{Data: data})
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

// keep runs commands that append events, and tells what became of them.
func (d *durable) keep(ctx context.Context, commands []fsm.Command) []kept {
	if len(commands) == 0 {
		return nil
	}
	ctx, cancel := deadline.After(ctx, applyTimeout)
	defer cancel()
	results := make([]kept, len(commands))
	run := func(i int) {
		c := &commands[i]
		r, err := d.cluster.Apply(ctx, *c)
		results[i] = kept{Topic: c.Name, Count: len(c.Events), Code: r.Code, Text: r.Text, Unsure: err != nil}
	}
	var running sync.WaitGroup
	for i := range commands[1:] {
		running.Go(func() { run(i + 1) })
	}
	run(0) // mostly there is no other
	running.Wait()
	return results
}

// isFine reports whether the topic has the events.
func (k *kept) isFine() bool { return k.Code == fsm.OK && !k.Unsure && k.Denied == "" }

// keptList is what a publisher reads as a []kept.
func keptList(results []kept) any {
	list := make([]any, len(results))
	for i, k := range results {
		list[i] = map[string]any{"topic": k.Topic, "count": k.Count, "code": int64(k.Code), "text": k.Text, "unsure": k.Unsure, "denied": k.Denied}
	}
	return list
}
