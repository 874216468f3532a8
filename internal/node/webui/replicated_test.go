package webui

import (
	"maps"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/internal/node/conductor"
	"github.com/pyro-cluster/pyro-cluster/internal/node/console"
)

func TestSummarize(t *testing.T) {
	t.Parallel()
	members := []conductor.MemberStatus{{InStep: true}, {Trouble: "refused"}}
	got := summarize([]conductor.Status{
		{Object: "bank", Members: members},
		{Object: "shop", Members: members[:1], Trouble: "no state"},
		{Object: "till", Members: members[:1], Blocked: &conductor.BlockedCall{Method: "pay"}},
	})
	want := map[string]console.ReplicatedStatus{
		"bank": {Members: 2, InSync: 1, MemberError: "refused"},
		"shop": {Members: 1, InSync: 1, Error: "no state"},
		"till": {Members: 1, InSync: 1, Error: "a call of pay has blocked the others for over 10s"},
	}
	if !maps.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
