package releases

import (
	"bytes"
	"context"
	"encoding/json"
	"time"

	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
)

// compareObjects starts empty replicas.  They get their state from what those of the release have
// stored in the cluster.
func (f *fixture) compareObjects() {
	if f.answers["objects"] == nil {
		return
	}
	member := f.start(e2e.Python(f), e2e.Path("internal/e2e/releases/testdata/member.py"))
	replicas := f.start(e2e.Build(f, "internal/e2e/releases/testdata/tally"))
	f.await(member, "serving")
	f.await(replicas, "serving")
	f.await(replicas, "serving")
	if f.restored {
		var names []string
		must(f.T, json.Unmarshal(f.run("replicate", "list", "-o", "json"), &names))
		for _, name := range names {
			f.run("replicate", "resume", name)
		}
	}
	if f.answers["served"] != nil {
		f.await(f.start(e2e.Python(f), e2e.Path("internal/e2e/releases/testdata/served.py")), "serving")
	}
	if f.answers["tables"] != nil {
		f.await(f.start(e2e.Python(f), e2e.Path("internal/e2e/releases/testdata/served_tables.py")), "serving")
	}
	if f.answers["outbox"] != nil {
		f.await(f.start(e2e.Python(f), e2e.Path("internal/e2e/releases/testdata/served_events.py")), "serving")
	}
	if f.answers["large"] != nil {
		f.await(f.start(e2e.Python(f), e2e.Path("internal/e2e/releases/testdata/served_large.py")), "serving")
	}
	f.compare("objects", "served", "tables", "large")
	f.compareOutbox()
	f.compareVersioned()
}

// compareVersioned checks that the object "diary" still has its state_version of 2, which keeps a
// server of version 1 out.  The delayed event of its last call arrives once its topic exists.
func (f *fixture) compareVersioned() {
	if f.answers["versioned"] == nil {
		return
	}
	ctx, cancel := context.WithTimeout(f.Context(), timeout)
	defer cancel()
	server := e2e.Path("internal/e2e/releases/testdata/served_versioned.py")
	f.start(e2e.Python(f), server, "1")
	for {
		status, _, _ := f.try("replicate", "status", "diary", "-o", "json")
		if bytes.Contains(status, []byte("state_version")) {
			break
		}
		if ctx.Err() != nil {
			f.Fatalf("the server of version 1 was not refused: %s", status)
		}
		time.Sleep(100 * time.Millisecond)
	}
	f.await(f.start(e2e.Python(f), server, "2"), "serving")
	f.compare("versioned")

	client := f.eventsClient()
	must(f.T, client.CreateTopic(ctx, "reminders", events.TopicOptions{}))
	subscription, err := client.SubscribeDurable(ctx, "reminders", "test", events.DurableOptions{From: 1})
	must(f.T, err)
	defer subscription.Close()
	event, err := subscription.Next(ctx)
	must(f.T, err)
	if event.ID != "dentist" {
		f.Errorf("got the reminder %q, want dentist", event.ID)
	}
}

// compareAgents starts a new host, which adopts the agents of the release's host.
func (f *fixture) compareAgents() {
	if f.answers["agents"] == nil {
		return
	}
	host := f.start(e2e.Program(f), "agent", "host", "today", "--signers", "signer.pub", "--host", "127.0.0.1")
	for deadline := time.Now().Add(timeout); ; time.Sleep(100 * time.Millisecond) {
		var agents []struct{ At string }
		must(f.T, json.Unmarshal(f.run("agent", "list", "-o", "json"), &agents))
		adopted := 0
		for _, a := range agents {
			if a.At == "today" {
				adopted++
			}
		}
		if adopted == len(f.answers["agents"]) {
			break
		}
		if time.Now().After(deadline) {
			f.Fatalf("the new host has %d of the agents %v:\n%s", adopted, agents, host.Tail())
		}
	}
	f.compare("agents")
}
