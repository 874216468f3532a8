package console

import (
	"context"
	"strings"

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
