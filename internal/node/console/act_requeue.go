package console

import (
	"context"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/jobview"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/display"
)

// planRequeue plans to requeue the dead letter with the given id, or all dead letters if the id is
// empty.
func (p *Page) planRequeue(n Node, topic, group, letter string) (*plan, error) {
	v := n.LocalView()
	t, _ := v.Topic(topic)
	cursor, exists := t.Cursor(group)
	isLetterID := strings.Trim(letter, "0123456789/") == ""
	if !exists || !isLetterID || p.jobs() == nil {
		return nil, errGone
	}
	x := &plan{
		Title: "Requeue a dead letter of " + group, Button: "Requeue", Back: groupURL(topic, group), action: "publish", name: topic,
		arguments: "group=" + group,
		Said: []string{
			"The job goes back to " + group + " with fresh attempts. No other consumer group gets it again.",
			"What its earlier attempts have done is not undone.",
		},
	}
	command := "events requeue"
	if letter == "" {
		x.Title, x.Button = "Requeue all dead letters of "+group, "Requeue all"
		x.Said[0] = "The jobs go back to " + group + " with fresh attempts. No other consumer group gets them again."
		x.Said[1] = "What their earlier attempts have done is not undone."
		// The count must stay out of Said.  It grows while jobs fail, which would keep invalidating
		// the form's token.
		_, count := v.DeadLetters(&cursor)
		x.Now = "It has " + display.GroupedCount(int(count), "dead letter") + " now."
	} else {
		command += " --id " + letter
	}
	if !strings.HasPrefix(group, "-") && !strings.HasPrefix(topic, "-") { // they would be read as flags
		x.Command = shellCommand(command+" --durable", group, topic)
	}
	x.run = func(ctx context.Context, _, _ string) (string, error) {
		jobs, err := p.jobs().Requeue(ctx, topic, group, letter)
		if jobs == 0 {
			return "Nothing was left to requeue.", err
		}
		return display.GroupedCount(jobs, "job") + does(jobs, " was", " were") + " requeued.", err
	}
	return x, nil
}

// letterOf returns the dead letter that a request wants to requeue, or nil if the user cannot read it.
// The request's offset says where to look.  Without one, only the latest letters are searched.
func (p *Page) letterOf(ctx context.Context, q url.Values) *jobview.Letter {
	id := q.Get("letter")
	if id == "" {
		return nil
	}
	query := jobview.Query{Topic: q.Get("topic"), Group: q.Get("group")}
	if offset, err := strconv.ParseUint(q.Get("offset"), 10, 64); err == nil {
		query.LettersBefore = offset + 1
	}
	ctx, cancel := context.WithTimeout(ctx, groupWait)
	defer cancel()
	g, err := p.jobs().ConsumerGroup(ctx, query)
	if err != nil {
		return nil
	}
	i := slices.IndexFunc(g.Letters, func(l jobview.Letter) bool { return l.LetterID == id })
	if i < 0 {
		return nil
	}
	return &g.Letters[i]
}
