//go:build browser

package browser

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
)

func publish(t *testing.T, topics *events.Client, topic string, messages ...string) {
	t.Helper()
	for _, message := range messages {
		if err := topics.Publish(t.Context(), topic, message); err != nil {
			t.Fatal(err)
		}
	}
}

// awaitRows waits until the list of events has these messages or notes, and no others.
func (x *tab) awaitRows(want ...string) {
	x.t.Helper()
	rows := `[...document.querySelectorAll("#events td.wide")].map(td => td.textContent.replace(/\d+ s\b/, "N s")).join("|")`
	x.until("the events are "+strings.Join(want, ", "), fmt.Sprintf("%s === %q", rows, strings.Join(want, "|")))
}

const interrupted = "The list was interrupted here for N s. Events of that time are not shown."

// setHidden tells a page that its tab is hidden, or shown again.  A headless browser never does.
func (x *tab) setHidden(hidden bool) {
	x.t.Helper()
	eval[bool](x, fmt.Sprintf(`Object.defineProperty(document, "hidden", {value: %v, configurable: true}), document.dispatchEvent(new Event("visibilitychange"))`, hidden))
}

// TestGaps: a list of events has all rows, or says where it lacks some.
func TestGaps(t *testing.T) {
	c := cluster(t, 1)
	_, topics := furnish(t, c)
	x := open(t, launch(t), pageOf(t, c.Addresses()[0]), desk)
	create := func() {
		if err := topics.CreateTopic(t.Context(), "reports", events.TopicOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	create()
	for topic, want := range map[string][]string{
		"reports": {"e", "d", "c", "b", "a"},
		"chat":    {"e", interrupted, "c", interrupted, "a"},
	} {
		x.visit("/topic?name=" + topic)
		publishLive := func(message string) {
			x.await(waitTimeout, "#live .state.ok", "Live")
			publish(t, topics, topic, message)
			x.until("the list begins with "+message, fmt.Sprintf(`document.querySelector("#events td.wide")?.textContent === %q`, message))
		}
		publishLive("a")
		x.click("#live button")
		x.await(waitTimeout, "#live .state", "Paused")
		publish(t, topics, topic, "b")
		if topic == "reports" {
			x.await(waitTimeout, ".lead", "2 events are retained")
		}
		x.awaitRows("a")
		x.click("#live button")
		publishLive("c")
		x.setHidden(true)
		publish(t, topics, topic, "d")
		x.setHidden(false)
		publishLive("e")
		x.awaitRows(want...)
		x.shot("gaps-" + topic)
	}

	x.visit("/topic?name=reports")
	if _, err := topics.RemoveTopic(t.Context(), "reports"); err != nil {
		t.Fatal(err)
	}
	x.await(waitTimeout, ".lead", "Not durable")
	x.awaitRows()
	create()
	publish(t, topics, "reports", "new")
	x.await(waitTimeout, ".lead", "1 event is retained")
	x.awaitRows("new")
	x.clean()
}

// TestRestart keeps pages open while their node restarts, and waits for a quorum.
func TestRestart(t *testing.T) {
	c := cluster(t, 3)
	_, topics := furnish(t, c)
	browser, base := launch(t), pageOf(t, c.Addresses()[0])
	pages := []struct {
		path, selector, text string
		tab                  *tab
	}{
		{path: "/name?name=clock", selector: "#history", text: "registered"},
		{path: "/topic?name=orders", selector: "#events", text: "Two Chairs"},
		{path: "/group?topic=orders&name=billing", selector: "#counts", text: "3 ready"},
		{path: "/locks", selector: "#locks", text: fmt.Sprint(", pid ", os.Getpid())},
		{path: "/sign-in", selector: "h1", text: "Sign in"},
		{path: "/topic?name=chat", selector: "#live .state.ok", text: "Live"},
	}
	for i, p := range pages {
		pages[i].tab = open(t, browser, base, desk)
		pages[i].tab.visit(p.path)
		pages[i].tab.setHidden(false)
		pages[i].tab.await(waitTimeout, p.selector, p.text)
	}
	for i := range c.Size() {
		if err := c.Kill(i); err != nil {
			t.Fatal(err)
		}
	}
	for _, p := range pages {
		p.tab.await(waitTimeout, "#lost", "is unreachable")
		p.tab.await(waitTimeout, "#health .warn", "Status unknown")
	}
	if err := c.Launch(0); err != nil {
		t.Fatal(err)
	}
	for _, p := range pages {
		p.tab.until("the node answers", `document.getElementById("lost").hidden`)
	}
	pages[0].tab.shot("starting")
	relaunch(t, c, 1, 2)
	for _, p := range pages {
		p.tab.await(waitTimeout, p.selector, p.text)
	}
	publish(t, topics, "orders", "after the restart")
	pages[1].tab.await(waitTimeout, "#events", "after the restart")
	chat := pages[len(pages)-1].tab
	publish(t, topics, "chat", "after the restart")
	chat.await(waitTimeout, "#events", "after the restart")
}

// relaunch starts nodes that are down, and waits until they are ready.
func relaunch(t *testing.T, c *spawn.Cluster, nodes ...int) {
	t.Helper()
	var err error
	for _, i := range nodes {
		err = errors.Join(err, c.Launch(i))
	}
	for _, i := range nodes {
		if err == nil {
			err = c.AwaitReady(t.Context(), i)
		}
	}
	if err != nil {
		t.Fatal(err)
	}
}
