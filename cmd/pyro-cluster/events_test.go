package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/server/servertest"
)

// TestEvents publishes with the command line at one node what it subscribes to at another.
func TestEvents(t *testing.T) {
	t.Parallel()
	_, base := startDev(t, "--data-dir", t.TempDir())
	nodes := devAddresses(base)
	publishedNodes(t, strings.Join(nodes, ","), 3)

	sub := start(t, "events", "sub", "News", "prices.*.eur", "$cluster.name", "--count", "5", "--ns", nodes[0], "-o", "json")
	eventually(t, "streams of three patterns", "3", func() string { return streams(t, nodes[0]) })
	subscribe(t, nodes[0], "any") // returns when the other nodes know this pattern, and those before it
	must(t, "events", "pub", "NEWS", "hello, world", `{"a": [1, null]}`, "--live", "--ns", nodes[1])
	must(t, "events", "pub", "prices.abc.eur", "12", "--string", "--live", "--ns", nodes[2])
	must(t, "events", "pub", "other", "1", "--live", "--ns", nodes[2])
	r := cliInput(t, "\n \t\na line\n\n", "events", "pub", "news", "-", "--live", "--ns", nodes[1])
	if r.code != env.ExitOK {
		t.Errorf("pub from stdin: exit %d, %s", r.code, r.stderr)
	}
	must(t, "ns", "register", "bank", "PYRO:bank@localhost:7000", "--ns", nodes[2])
	r = sub.wait()
	if r.code != env.ExitOK || r.stderr != "" {
		t.Fatalf("sub: exit %d, stderr %q", r.code, r.stderr)
	}
	want := map[string][]string{ // by publisher's node the order holds
		"NEWS":           {`"hello, world"`, `{"a":[1,null]}`},
		"prices.abc.eur": {`"12"`},
		"news":           {`"a line"`},
	}
	lines := 0
	for line := range strings.Lines(r.stdout) {
		lines++
		var e struct {
			Topic   string
			Message json.RawMessage
		}
		if err := json.Unmarshal([]byte(line), &e); err != nil {
			t.Fatalf("line %q: %v", line, err)
		}
		if e.Topic == "$cluster.name" {
			if !strings.Contains(string(e.Message), `"name":"bank"`) {
				t.Errorf("event of a name: got %s", line)
			}
			continue
		}
		if w := want[e.Topic]; len(w) == 0 || w[0] != string(e.Message) {
			t.Errorf("event %s: want %q", line, w)
			continue
		}
		want[e.Topic] = want[e.Topic][1:]
	}
	for topic, missing := range want {
		if len(missing) != 0 {
			t.Errorf("events of %s: %q did not come", topic, missing)
		}
	}
	if lines != 5 {
		t.Errorf("got %d events, want 5", lines)
	}
	topics := must(t, "events", "topics", "--ns", nodes[1])
	if !strings.Contains(topics, "PATTERN") || !strings.Contains(topics, "news") {
		t.Errorf("topics: got %s", topics)
	}
}

// TestEventsOfNamedCallers has two programs with names at a node, which may do different things.
func TestEventsOfNamedCallers(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	path := func(name, text string) string {
		writeFile(t, filepath.Join(dir, name), text)
		return filepath.Join(dir, name)
	}
	node := start(t, oneNode(filepath.Join(dir, "data"), "--secret-file", path("secrets", "ann:1\njoe:2\n"))...)
	uri := uriOf(t, node.line("URI = "))
	node.line("ready")
	as := func(who string, args ...string) []string {
		return append(args, "--ns", join(uri.Host, uri.Port), "--secret-file", filepath.Join(dir, who))
	}
	path("ann", "ann:1\n")
	path("joe", "joe:2\n")
	must(t, as("ann", "acl", "set", path("rules", "rules: [{who: ann, may: all}, {who: joe, may: 'publish:prices.*'}]"))...)

	must(t, as("ann", "events", "create", "prices.kept")...)
	must(t, as("joe", "events", "pub", "Prices.kept", "17")...)
	for _, command := range [][]string{
		{"events", "pub", "news", "17"}, {"events", "pub", "news", "17", "--live"},
		{"events", "sub", "prices.>"}, {"events", "sub", "prices.kept", "--durable", "joe"}, {"events", "create", "prices.more"},
		{"events", "remove", "prices.kept"}, {"replicate", "bank", "PYRO:bank@localhost:1", "--state", "get,set"},
	} {
		r := cli(t, as("joe", command...)...)
		if r.code != env.ExitRefused || !strings.Contains(r.lastLine(), "joe may not ") {
			t.Errorf("%s: exit %d, %q; want %d and what joe may not", command, r.code, r.lastLine(), env.ExitRefused)
		}
	}
	if got := must(t, as("joe", "events", "topics")...); !strings.Contains(got, "prices.kept") {
		t.Errorf("joe sees the topics %q, want prices.kept", got)
	}
}

// subscribe subscribes at a node until the test ends.
func subscribe(t *testing.T, node, topic string) {
	t.Helper()
	c, err := events.NewClient([]string{node}, events.ClientOptions{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	s, err := c.Subscribe(t.Context(), events.SubscribeOptions{Topics: []string{topic}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
}

// streams counts the patterns that a node has a stream for.
func streams(t *testing.T, node string) string {
	var rows []struct{ Streams int }
	if err := json.Unmarshal([]byte(must(t, "events", "topics", "--ns", node, "-o", "json")), &rows); err != nil {
		t.Fatal(err)
	}
	n := 0
	for _, r := range rows {
		n += r.Streams
	}
	return string(rune('0' + n))
}

// TestDurableEvents goes through the life of a durable topic on the command line.
func TestDurableEvents(t *testing.T) {
	t.Parallel()
	_, base := startDev(t, "--data-dir", t.TempDir())
	nodes := strings.Join(devAddresses(base), ",")
	run := func(args ...string) string {
		t.Helper()
		return must(t, append([]string{"events", "--ns", nodes}, args...)...)
	}
	run("create", "orders", "--keep", "7d", "--max-bytes", "10GiB", "--max-events", "100")
	for range 2 {
		run("pub", "orders", `{"book": 17}`, "--id", "o1", "--key", "k")
	}
	run("pub", "orders", "two", "three")
	messages := func(lines string) (list []string) {
		t.Helper()
		for line := range strings.Lines(lines) {
			var e struct {
				Number  int
				ID, Key string
				Message json.RawMessage
			}
			if err := json.Unmarshal([]byte(line), &e); err != nil {
				t.Fatalf("line %q: %v", line, err)
			}
			list = append(list, fmt.Sprintf("%d%s%s%s", e.Number, e.ID, e.Key, e.Message))
		}
		return list
	}
	for _, tt := range []struct {
		name string
		args []string
		want []string
	}{
		{"first subscriber", []string{"sub", "orders", "--durable", "billing", "--count", "2"}, []string{`1o1k{"book":17}`, `2"two"`}},
		{"next subscriber", []string{"sub", "orders", "--durable", "billing", "--count", "1"}, []string{`3"three"`}},
		{"from the last", []string{"sub", "orders", "--durable", "audit", "--from", "last", "--count", "1"}, []string{`3"three"`}},
		{"replay", []string{"replay", "orders", "--from", "2"}, []string{`2"two"`, `3"three"`}},
		{"replay by time", []string{"replay", "orders", "--from", "1h"}, []string{`1o1k{"book":17}`, `2"two"`, `3"three"`}},
		{"latest", []string{"replay", "orders", "--latest"}, []string{`1o1k{"book":17}`}},
	} {
		if got := messages(run(append(tt.args, "-o", "json")...)); !slices.Equal(got, tt.want) {
			t.Errorf("%s: got %q, want %q", tt.name, got, tt.want)
		}
	}
	for _, args := range [][]string{{"purge", "orders", "--before"}, {"replay", "orders", "--from"}, {"sub", "orders", "--durable", "new", "--from"}} {
		r := cli(t, slices.Concat([]string{"events", "--ns", nodes}, args, []string{"20200101"})...)
		if r.code != env.ExitUsage || !strings.Contains(r.stderr, "beyond the end") || !strings.Contains(r.stderr, "write a date as") {
			t.Errorf("%v 20200101: exit %d, %q; want a refusal with advice", args, r.code, r.stderr)
		}
	}
	run("purge", "orders", "--before", "3")
	if r := cli(t, "events", "--ns", nodes, "replay", "orders", "--from", "2"); r.code != env.ExitFailed || r.stdout != "" ||
		!strings.Contains(r.stderr, "begins at offset 3") || !strings.Contains(r.stderr, "--from first") {
		t.Errorf("replay from a dropped offset: exit %d, %q, %q; want a failure that names offset 3", r.code, r.stdout, r.stderr)
	}
	for _, from := range []string{"first", "1", "1h", "3"} {
		if got := messages(run("replay", "orders", "--from", from, "-o", "json")); !slices.Equal(got, []string{`3"three"`}) {
			t.Errorf("replay from %s after a purge: got %q, want the event that is left", from, got)
		}
	}
	var info map[string]any
	if err := json.Unmarshal([]byte(run("info", "orders", "-o", "json")), &info); err != nil {
		t.Fatal(err)
	}
	subscription := func(name string) map[string]any {
		return map[string]any{"name": name, "next": 4.0, "pending": 0.0, "callback": "", "tries": 0.0, "dead": "", "waiting": 0.0, "dead_letters": 0.0}
	}
	want := map[string]any{"topic": "orders", "keep": "7d", "max_bytes": float64(10 << 30), "max_events": 100.0, "first": 3.0, "last": 3.0, "events": 1.0,
		"bytes": info["bytes"], "subscriptions": []any{subscription("audit"), subscription("billing")}}
	if !reflect.DeepEqual(info, want) {
		t.Errorf("info: got %v, want %v", info, want)
	}
	run("remove", "orders", "--durable", "audit")
	late := start(t, "events", "--ns", nodes, "sub", "orders", "--durable", "late", "--from", "new", "--count", "1", "-o", "json")
	eventually(t, "the new group", "true", func() string { return fmt.Sprint(strings.Contains(run("info", "orders", "-o", "json"), `"late"`)) })
	run("pub", "orders", "four", "five", "six")
	if got := messages(late.wait().stdout); !slices.Equal(got, []string{`4"four"`}) {
		t.Errorf("--from new: got %q, want the first event after the start", got)
	}
	run("purge", "orders", "--before", "last")
	if r := cli(t, "events", "--ns", nodes, "sub", "orders", "--durable", "billing", "--count", "1", "--queue", "5"); !strings.Contains(r.stderr, "2 lost") ||
		!strings.Contains(r.stderr, "--queue has no effect") || !strings.Contains(r.stdout, "six") {
		t.Errorf("after a purge: got %q and %q, want six and 2 lost", r.stdout, r.stderr)
	}
	t.Run("delays and dead letters", func(t *testing.T) { testJobCommands(t, nodes) })
	run("remove", "orders")
	for _, args := range [][]string{{"info", "orders"}, {"remove", "orders"}, {"pub", "orders", "x", "--id", "i"}, {"replay", "orders"}} {
		r := cli(t, append([]string{"events", "--ns", nodes}, args...)...)
		if r.code != env.ExitNotFound || !strings.Contains(r.stderr, "orders") {
			t.Errorf("%v of a topic that is gone: exit %d, %q", args, r.code, r.stderr)
		}
	}
}

// testJobCommands delays a job, and shows and requeues a dead letter.
func testJobCommands(t *testing.T, nodes string) {
	want := func(text string, args ...string) {
		t.Helper()
		got := must(t, append([]string{"events", "--ns", nodes}, args...)...)
		if !strings.Contains(strings.Join(strings.Fields(got), " "), text) {
			t.Errorf("%v: got %q, want %q in it", args, got, text)
		}
	}
	want("created", "create", "jobs", "--keep", "2d")
	want("", "pub", "jobs", "tomorrow", "--delay", "1d")
	want("", "pub", "jobs", "failing", "--id", "job-1")
	client, err := events.NewClient(strings.Split(nodes, ","), events.ClientOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	worker, err := client.SubscribeDurable(t.Context(), "jobs", "workers", events.DurableOptions{From: 1})
	if err != nil {
		t.Fatal(err)
	}
	job, err := worker.Next(t.Context())
	if err := errors.Join(err, worker.Reject(t.Context(), job, errors.New("first line\nsecond line")), worker.Close()); err != nil {
		t.Fatal(err)
	}

	want("workers 0 1 1", "info", "jobs")
	want("job job-1, 1 attempt first line second line", "replay", "dead.jobs.workers")
	want(`"letter":{"id":"job-1","attempts":1,"error":"first line\nsecond line"}`, "replay", "dead.jobs.workers", "-o", "json")
	for refusal, args := range map[string][]string{
		"got no --durable":       {"requeue", "jobs"},
		"--id is empty":          {"requeue", "jobs", "--durable", "workers", "--id", ""},
		"no dead letter":         {"requeue", "jobs", "--durable", "workers", "--id", "job-2"},
		"unknown subscription":   {"requeue", "jobs", "--durable", "others"},
		`groups are ["workers"]`: {"requeue", "jobs", "--durable", "others"},
		"the topic of the jobs":  {"requeue", "dead.jobs.workers", "--durable", "workers"},
		"negative":               {"pub", "jobs", "never", "--delay", "-1s"},
		"delay":                  {"pub", "jobs", "never", "--delay", "3d"},
		"not created":            {"pub", "ordinary", "never", "--delay", "1s"},
	} {
		r := cli(t, append([]string{"events", "--ns", nodes}, args...)...)
		if r.code == 0 || !strings.Contains(r.stderr, refusal) {
			t.Errorf("%v: exit %d, %q; want %q", args, r.code, r.stderr, refusal)
		}
	}
	want("requeued 1 job", "requeue", "jobs", "--durable", "workers", "--id", "job-1")
	want("requeued 0 jobs left 1 letter", "requeue", "jobs", "--durable", "workers")
	want("workers 1 1 0", "info", "jobs")
	want(`"id":"job-1","message":"failing"`, "sub", "jobs", "--durable", "workers", "--count", "1", "-o", "json")
}

func TestCreatingATopicAgain(t *testing.T) {
	t.Parallel()
	ns := servertest.Start(t, 1).Addrs()[0]
	for _, step := range []struct {
		flags, want string
		code        int
	}{
		{"--max-events 2", "created t", env.ExitOK},
		{"", "t exists already", env.ExitOK},
		{"--max-events 2", "t exists already", env.ExitOK},
		{"--keep 1h", "--replace", env.ExitFailed},
		{"--max-events 0", "--max-events 2, and you have asked for none", env.ExitFailed},
		{"--max-events 0 --replace", "replaced the limits of t", env.ExitOK},
		{"--keep 0", "t exists already", env.ExitOK},
	} {
		r := cli(t, append([]string{"events", "create", "t", "--ns", ns}, strings.Fields(step.flags)...)...)
		if r.code != step.code || !strings.Contains(r.stdout+r.stderr, step.want) {
			t.Errorf("create %s: got exit %d, %q, %q, want %d and %q", step.flags, r.code, r.stdout, r.stderr, step.code, step.want)
		}
	}
}

func TestCreatingAnUnreadableTopicDoesNotClaimThatItIsNew(t *testing.T) {
	t.Parallel()
	rules := filepath.Join(t.TempDir(), "rules.yaml")
	writeFile(t, rules, "rules: [{who: anyone, may: [admin, 'register:t']}]\n")
	node := start(t, oneNode(t.TempDir(), "--acl-file", rules)...)
	uri := uriOf(t, node.line("URI = "))
	for range 2 {
		got := must(t, "events", "create", "t", "--timeout=1m", "--ns", join(uri.Host, uri.Port))
		if want := "t exists now"; !strings.HasPrefix(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
