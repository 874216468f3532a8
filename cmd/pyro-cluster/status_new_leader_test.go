package main

import (
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/internal/node/diagnosis"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

func TestStatusSaysThatTheChecksAreNew(t *testing.T) {
	t.Parallel()
	const remark = "This leader's checks began "
	if got := must(t, "status", "--ns", startAlone(t), "--timeout=1m"); !strings.HasPrefix(got, "All is well") || !strings.Contains(got, remark) {
		t.Errorf("a new leader: got %q, want %q", got, remark)
	}
	var got strings.Builder
	settled := diagnosis.Node{NodeHealth: naming.NodeHealth{NodeInfo: naming.NodeInfo{ID: "a"}, ChecksSeconds: settledChecks}}
	printStatus(&got, &diagnosis.Status{OK: true, Leader: "a"}, []diagnosis.Node{settled})
	if strings.Contains(got.String(), remark) {
		t.Errorf("a settled leader: got %q", got.String())
	}
}
