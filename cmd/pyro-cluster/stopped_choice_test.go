package main

import (
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/cluster"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

func TestRecoverMindsEventsThatAFullNodeLacks(t *testing.T) {
	t.Parallel()
	state := fsm.New()
	entry, err := fsm.EncodeEntry([]fsm.Command{{Kind: fsm.KindSetFormat, Format: fsm.Format}, {Kind: fsm.KindDiskFull, Node: fsm.Node{ID: "full"}}})
	if err == nil {
		_, err = state.Apply(1, entry)
	}
	if err != nil {
		t.Fatal(err)
	}
	full := &cluster.Stopped{Dir: "full", Node: "full", View: state.View(), Last: 9, BadSegments: 2}
	other := &cluster.Stopped{Dir: "other", Node: "other", View: state.View(), Last: 9}

	if got, err := chooseDirectory([]*cluster.Stopped{full, other}); got != other || err != nil {
		t.Errorf("equal logs: got %+v, %v, want the one with all events", got, err)
	}
	other.Last--
	if _, err := chooseDirectory([]*cluster.Stopped{full, other}); err == nil || !strings.Contains(err.Error(), "lacks events") {
		t.Errorf("the full node is ahead: got %v, want a refusal", err)
	}
	if got, err := chooseDirectory([]*cluster.Stopped{full}); got != full || err != nil {
		t.Errorf("the full node alone: got %+v, %v", got, err)
	}
	r := recovery{Directories: []stoppedRow{{Dir: "full"}}, Chosen: "full", Complete: true, BadSegments: 2, DryRun: true}
	if text := r.explain(); !strings.Contains(text, "lacks 2 files") || strings.Contains(text, "Nothing that was acknowledged is lost") {
		t.Errorf("got %q, want a warning of the lost events", text)
	}
}
