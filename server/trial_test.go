package server

import (
	"encoding/json"
	"log/slog"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/internal/node/conductor"
)

// refusalLog signals each log line that mentions the trial.
type refusalLog chan string

func (l refusalLog) Write(line []byte) (int, error) {
	if strings.Contains(string(line), "trial node") {
		select {
		case l <- string(line):
		default:
		}
	}
	return len(line), nil
}

func TestOnlyARealRestoreCallsItsWorkers(t *testing.T) {
	t.Parallel()
	called := make(chan struct{}, 2) // by the live node and by one copy
	live := startNode(t, single(t))
	callEvents(t, live, "create_topic", "jobs")
	callEvents(t, live, "subscribe_durable", "jobs", "workers", serveListener(t, func() { called <- struct{}{} }))
	cfg := restoredCopyOf(t, live)

	refused := make(refusalLog, 1)
	cfg.Trial, cfg.Logger = true, slog.New(slog.NewTextHandler(refused, nil))
	trial := startNode(t, cfg)
	callEvents(t, trial, "publish", "jobs", 1)
	select {
	case <-called:
		t.Fatal("the trial node has called the live worker")
	case <-refused:
	}
	trial.Close()

	cfg.Trial = false
	startNode(t, cfg)
	wait(t, called, "the job of the restored node")
}

func TestTrialNodeCallsNoServerOfAReplicatedObject(t *testing.T) {
	t.Parallel()
	cfg := restoredCopyOf(t, startNode(t, single(t)))
	cfg.Trial = true
	replicator := core.NewProxy(startNode(t, cfg).daemon.URI(conductor.ObjectID), core.ProxyOptions{})
	defer replicator.Close()

	live := serveListener(t, func() {}).URI
	definition, err := json.Marshal(conductor.Definition{Members: []string{live.String()}, Get: "event", Set: "event"})
	check(t, err)
	if err := replicator.Call(t.Context(), "replicate", nil, "bank", string(definition)); err == nil || !strings.Contains(err.Error(), "trial node") {
		t.Errorf("got %v, want the refusal of a trial node", err)
	}
}
