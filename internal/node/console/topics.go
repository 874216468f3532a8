package console

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
)

const (
	maxTopics   = 100
	topicsWait  = 300 * time.Millisecond // timeout for the event broker
	latestShown = 30                     // events
	eventRate   = 20                     // live events per second; nobody can read more
	keepAlive   = 15 * time.Second
	writeWait   = 10 * time.Second // timeout for a browser that has stopped reading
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
		p.refuse(w, r, http.StatusServiceUnavailable, "This node is starting.")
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
	Trouble       string  // why the latest events cannot be read
	Live          string  // address of the live events; empty if there are none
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
	n, name := p.current(), r.URL.Query().Get("name")
	if n == nil {
		p.refuse(w, r, http.StatusServiceUnavailable, "This node is starting.")
		return
	}
	if err := p.may(r.Context(), "subscribe", name); err != nil {
		p.refuse(w, r, http.StatusForbidden, "%v", err)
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
	if p.opts.Events != nil {
		t.Live = "/topic/live?" + url.Values{"name": {name}}.Encode()
		if durable {
			var err error
			if t.Latest, err = p.opts.Events.Latest(ctx, name, latestShown); err != nil {
				t.Trouble = err.Error()
			}
		}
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

// liveEvent is an event for the page's script, with the number of events dropped before it.
type liveEvent struct {
	Event
	Clock  string
	Missed int `json:",omitempty"`
}

// followTopic streams live events as server-sent events.  It drops those above eventRate.
func (p *Page) followTopic(w http.ResponseWriter, r *http.Request) {
	name := r.URL.Query().Get("name")
	if p.opts.Events == nil || p.current() == nil {
		http.Error(w, "there are no live events", http.StatusServiceUnavailable)
		return
	}
	if err := p.may(r.Context(), "subscribe", name); err != nil {
		http.Error(w, err.Error(), http.StatusForbidden)
		return
	}
	select {
	case p.streams <- struct{}{}:
		defer func() { <-p.streams }()
	default:
		http.Error(w, "too many viewers of live events", http.StatusServiceUnavailable)
		return
	}
	w.Header().Set("Content-Type", "text/event-stream")
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	heard, ended := make(chan liveEvent, eventRate), make(chan error, 1)
	go func() {
		var s rateLimiter
		ended <- p.opts.Events.Listen(ctx, name, func(e Event) {
			if missed, ok := s.pass(time.Now()); ok {
				select {
				case heard <- liveEvent{e, clock(e.Time), missed}:
				default:
					s.missed += missed + 1
				}
			}
		})
	}()
	out := stream{w, http.NewResponseController(w)}
	ticker := time.NewTicker(keepAlive)
	defer ticker.Stop()
	for err := out.send(": hello\n\n"); err == nil; {
		select {
		case e := <-heard:
			var data []byte
			if data, err = json.Marshal(e); err == nil {
				err = out.send("data: %s\n\n", data)
			}
		case <-ticker.C:
			err = out.send(": still here\n\n")
		case err = <-ended:
			if err != nil && ctx.Err() == nil {
				out.send("event: trouble\ndata: %s\n\n", strings.ReplaceAll(err.Error(), "\n", " "))
			}
			return
		}
	}
	cancel()
	<-ended
}

// stream writes to a browser that may have stopped reading.
type stream struct {
	w       http.ResponseWriter
	control *http.ResponseController
}

func (s *stream) send(format string, args ...any) error {
	s.control.SetWriteDeadline(time.Now().Add(writeWait)) // tests have writers without deadlines
	// With HTTP/2, a deadline that passes between two writes would reset the stream.
	defer s.control.SetWriteDeadline(time.Time{})
	if _, err := fmt.Fprintf(s.w, format, args...); err != nil {
		return err
	}
	return s.control.Flush()
}

// rateLimiter passes a number of events each second, and counts the others.
type rateLimiter struct {
	second int64
	passed int
	missed int
}

// pass reports whether an event is within the limit, and if so, how many were dropped since the
// last event that passed.
func (s *rateLimiter) pass(now time.Time) (missed int, ok bool) {
	if now.Unix() != s.second {
		s.second, s.passed = now.Unix(), 0
	}
	if s.passed == eventRate {
		s.missed++
		return 0, false
	}
	s.passed++
	missed, s.missed = s.missed, 0
	return missed, true
}
