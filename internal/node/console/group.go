package console

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/jobview"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/outcomes"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/topic"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// groupWait is how long the page of a consumer group may take to ask the leader, and to read its jobs.
const groupWait = 3 * time.Second

// groupPage is about one consumer group.
type groupPage struct {
	*jobview.Group
	Topic, Name  string
	Conditions   []naming.Condition
	Outcomes     outcomesPart
	MayRequeue   bool
	First, Older string // addresses of other pages of dead letters; empty if there are none
}

func groupURL(topic, group string) string {
	return "/group?" + url.Values{"topic": {topic}, "name": {group}}.Encode()
}

// jobs returns the node's consumer groups, or nil if its [Events] have none to show.
func (p *Page) jobs() jobview.Source {
	source, _ := p.opts.Events.(jobview.Source)
	return source
}

func (p *Page) showGroup(w http.ResponseWriter, r *http.Request) {
	if p.jobs() == nil {
		p.notFound(w, r)
		return
	}
	query := r.URL.Query()
	q := jobview.Query{Topic: topic.Fold(query.Get("topic")), Group: query.Get("name")}
	if !p.permits(w, r, "subscribe", q.Topic) {
		return
	}
	if query.Has("before") {
		var err error
		q.LettersBefore, err = strconv.ParseUint(query.Get("before"), 10, 64)
		if err != nil {
			p.refuse(w, r, http.StatusBadRequest, "The parameter before is %q, and must be an offset.", query.Get("before"))
			return
		}
	}
	now := p.watch.clusterState.Load()
	if now == nil {
		p.refuseAsStarting(w, r)
		return
	}

	ctx, cancel := context.WithTimeout(r.Context(), groupWait)
	defer cancel()
	g, err := p.jobs().ConsumerGroup(ctx, q)
	if errors.Is(err, jobview.ErrUnknownGroup) {
		p.refuse(w, r, http.StatusNotFound, "The topic %s has no consumer group %s.", q.Topic, q.Group)
		return
	}
	if err != nil {
		p.refuse(w, r, http.StatusServiceUnavailable, "The consumer group cannot be shown: %v.", err)
		return
	}

	f := p.frame(r, q.Group, "events")
	x := &groupPage{Group: g, Topic: q.Topic, Name: q.Group, Conditions: now.conditionsOfGroup(q.Topic, q.Group)}
	x.Outcomes = p.outcomesOf(outcomes.Subject{Topic: q.Topic, Subscription: q.Group}, "Attempts")
	x.MayRequeue = f.Who != "" && p.allows(r.Context(), "publish", q.Topic)
	if q.LettersBefore != 0 {
		x.First = groupURL(q.Topic, q.Group)
	}
	if g.OlderLetters != 0 {
		x.Older = fmt.Sprintf("%s&before=%d", groupURL(q.Topic, q.Group), g.OlderLetters)
	}
	f.Page, f.Refresh = x, namesRefresh
	p.show(w, http.StatusOK, "group.html", f)
}

// conditionsOfGroup returns what the nodes report about a consumer group.
func (p *clusterState) conditionsOfGroup(topic, group string) (found []naming.Condition) {
	for _, n := range p.nodes {
		if n.Facts == nil {
			continue
		}
		for _, c := range n.Facts.Conditions {
			if c.Topic == topic && c.Subscription == group {
				found = append(found, c)
			}
		}
	}
	return found
}

// TopicURL returns the address of a topic's page.
func (*groupPage) TopicURL(topic string) string { return topicURL(topic) }

// WaitingCount returns the number of waiting jobs.  The table may list fewer.
func (x *groupPage) WaitingCount() uint64 { return x.Ready + x.Delayed }

// headline returns the line of an error that says what went wrong, truncated if it is long.
func headline(text string) string { return truncated(mainLine(text), maxHeadline) }

// excerpt returns as much of a job's data as a row of a table has room for.
func excerpt(text string) string { return truncated(text, maxExcerpt) }

const maxHeadline, maxExcerpt = 200, 100 // characters

func truncated(text string, length int) string {
	if utf8.RuneCountInString(text) <= length {
		return text
	}
	return fmt.Sprintf("%.*s…", length, text)
}

// groupMargin matches what Python draws to the left of the tracebacks in an ExceptionGroup.
var groupMargin = regexp.MustCompile(`(?m)^ +(\| |\+ Exception Group )`)

// mainLine returns the first line of an error.  For a Python traceback, it returns the first
// unindented line after the last frame.
func mainLine(text string) string {
	text = strings.TrimSpace(groupMargin.ReplaceAllString(text, ""))
	lines := strings.Split(text, "\n")
	first := 0
	if strings.HasPrefix(text, "Traceback") {
		for i, line := range lines[:len(lines)-1] {
			if strings.HasPrefix(line, `  File "`) {
				first = i + 1
			}
		}
		for first < len(lines)-1 && strings.HasPrefix(lines[first], " ") {
			first++
		}
	}
	return lines[first]
}
