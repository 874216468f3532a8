package webui

import (
	"fmt"

	"github.com/pyro-cluster/pyro-cluster/internal/node/conductor"
	"github.com/pyro-cluster/pyro-cluster/internal/node/console"
)

// summarize returns the summaries of replicated Python objects by name.
func summarize(objects []conductor.Status) map[string]console.ReplicatedStatus {
	all := make(map[string]console.ReplicatedStatus, len(objects))
	for _, o := range objects {
		s := console.ReplicatedStatus{Members: len(o.Members), Error: fmt.Sprintf("%.300s", o.Trouble)}
		if primary, isHung := o.HungPrimary(); isHung && o.Blocked != nil && s.Error == "" {
			s.Error = fmt.Sprintf("the primary %.200s seems hung", primary.URI)
		}
		if o.Blocked != nil && s.Error == "" {
			s.Error = fmt.Sprintf("a call of %.100s has blocked the others for over %v", o.Blocked.Method, conductor.BlockedAfter)
		}
		for _, m := range o.Members {
			if m.InStep {
				s.InSync++
			} else if s.MemberError == "" {
				s.MemberError = fmt.Sprintf("%.300s", m.Trouble)
			}
		}
		all[o.Object] = s
	}
	return all
}
