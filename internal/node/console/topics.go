package console

import (
	"context"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/topic"
)

const (
	maxTopics   = 100
	topicsWait  = 300 * time.Millisecond // timeout for the event broker
	latestShown = 30                     // events
)

// topicsPage lists topics.
type topicsPage struct {
	Durable []topicRow
	More    string // URL of the next page
	Others  []Topic
	Full    string // the node whose disk is full, so that no topic takes events
}

type topicRow struct {
	fsm.Topic
	URL           string
	Events        uint64
	Subscriptions int
	Slowest       string // the subscription with the most events that were not acknowledged
	Pending       uint64 // number of events that wait for Slowest
	Dead          uint64 // dead letters of all subscriptions
}

// isInternal reports whether a topic belongs to the cluster itself.
func isInternal(topic string) bool { return strings.HasPrefix(topic, "$") }

func topicURL(name string) string { return "/topic?" + url.Values{"name": {name}}.Encode() }

func (p *Page) showTopics(w http.ResponseWriter, r *http.Request) {
	f := p.frame(r, "Events", "events")
	n := p.current()
	allowed, err := p.allowed(r.Context(), "subscribe")
	if n == nil || err != nil {
		p.refuseAsStarting(w, r)
		return
	}
	v, after := n.LocalView(), r.URL.Query().Get("after")
	t := &topicsPage{Full: p.titleOf(v.FullNode())}
	for topic := range v.Topics("") {
		if isInternal(topic.Name) || topic.Name <= after || !allowed(topic.Name) {
			continue
		}
		if len(t.Durable) == maxTopics {
			t.More = "/events?" + url.Values{"after": {t.Durable[maxTopics-1].Name}}.Encode()
			break
		}
		t.Durable = append(t.Durable, rowOfTopic(v, topic))
	}
	if p.opts.Events != nil {
		ctx, cancel := context.WithTimeout(r.Context(), topicsWait)
		defer cancel()
		others, _ := p.opts.Events.Topics(ctx) // without an answer the list is empty
		for _, topic := range others {
			if !isInternal(topic.Name) && len(t.Others) < maxTopics && allowed(topic.Name) {
				t.Others = append(t.Others, topic)
			}
		}
	}
	f.Page = t
	p.show(w, http.StatusOK, "events.html", f)
}

// URL returns the address of the topic's page.
func (t *Topic) URL() string { return topicURL(t.Name) }

func rowOfTopic(v *fsm.View, t fsm.Topic) topicRow {
	row := topicRow{Topic: t, URL: topicURL(t.Name), Events: t.Last + 1 - t.First}
	for c := range t.Cursors() {
		row.Subscriptions++
		_, dead := v.DeadLetters(&c)
		row.Dead += dead
		if pending := t.Backlog(&c, time.Now().UnixNano(), nil).Ready; pending > row.Pending || row.Slowest == "" {
			row.Slowest, row.Pending = c.Name, pending
		}
	}
	return row
}

// titleOf returns the display name of a node, or its id.
func (p *Page) titleOf(id string) string {
	if now := p.watch.clusterState.Load(); now != nil {
		if n := now.nodeCalled(id); n != nil {
			return title(n)
		}
	}
	return id
}

// topicPage is about one topic.
type topicPage struct {
	Name          string
	Durable       bool
	Row           topicRow
	Subscriptions []subscriptionRow
	Latest        []Event // the latest first
	Earlier       uint64  // number of retained events before Latest
	Trouble       string  // why the latest events cannot be read
	Live          string  // address of the live events; empty if there are none
	HasEvents     bool    // the node can show events
}

type subscriptionRow struct {
	fsm.Cursor
	URL     string // empty if consumer groups have no pages
	Pending uint64
	Delayed uint64
	Dead    uint64
	Oldest  time.Time // when the oldest pending event was published or became due; zero if unknown
}

func (p *Page) showTopic(w http.ResponseWriter, r *http.Request) {
	n, name := p.current(), topic.Fold(r.URL.Query().Get("name"))
	if n == nil {
		p.refuseAsStarting(w, r)
		return
	}
	if !p.permits(w, r, "subscribe", name) {
		return
	}
	f := p.frame(r, name, "events")
	t := &topicPage{Name: name}
	ctx, cancel := context.WithTimeout(r.Context(), topicsWait)
	defer cancel()
	topic, durable := n.LocalView().Topic(name)
	t.Durable = durable
	if durable {
		t.Row = rowOfTopic(n.LocalView(), topic)
		for c := range topic.Cursors() {
			if len(t.Subscriptions) == maxItems {
				break
			}
			row := subscriptionOf(ctx, n, &topic, c)
			if p.jobs() != nil {
				row.URL = groupURL(name, c.Name)
			}
			t.Subscriptions = append(t.Subscriptions, row)
		}
	}
	// The events of a durable topic come with each refresh of the page, so their list cannot have a gap.
	t.HasEvents = p.opts.Events != nil
	if t.HasEvents && durable {
		latest, err := p.opts.Events.Latest(ctx, name, latestShown)
		if err != nil {
			t.Trouble = err.Error()
		} else if len(latest) > 0 {
			t.Latest, t.Earlier = latest, max(latest[len(latest)-1].Number, topic.First)-topic.First
		}
	} else if t.HasEvents {
		t.Live = "/topic/live?" + url.Values{"name": {name}}.Encode()
	}
	f.Page = t
	p.show(w, http.StatusOK, "topic.html", f)
}

func subscriptionOf(ctx context.Context, n Node, t *fsm.Topic, c fsm.Cursor) subscriptionRow {
	row := subscriptionRow{Cursor: c}
	b := t.Backlog(&c, time.Now().UnixNano(), nil)
	row.Pending, row.Delayed = b.Ready, b.Waiting
	_, row.Dead = n.LocalView().DeadLetters(&c)
	if b.DueSince != 0 {
		row.Oldest = time.Unix(0, b.DueSince)
	}
	if b.Oldest == 0 {
		return row
	}
	events, err := n.ReadEvents(ctx, t.Name, b.Oldest, 1)
	if err != nil || len(events) == 0 {
		return row
	}
	if b.DueSince == 0 || events[0].Time < b.DueSince {
		row.Oldest = time.Unix(0, events[0].Time)
	}
	return row
}
