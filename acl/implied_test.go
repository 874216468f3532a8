package acl_test

import (
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/acl"
)

func TestRegisterImpliesWhatAReplicaNeeds(t *testing.T) {
	t.Parallel()
	rules := parse(t, `rules:
  - {who: bank, may: "register:bank"}
  - {who: capital, may: "register:Bank"}
  - {who: longer, may: "register:bank.snapshots"}
  - {who: branches, may: "register:bank.*", may not: "register:bank.us"}
  - {who: every, may: register}
  - {who: closed, may: register, may not: ["lookup:vault", "publish:replica.*", "subscribe:replica.*"]}
  - {who: sidecar, may: "register:bank*"}
  - {who: member, may: "register:bank.members"}
  - {who: lockless, may: all, may not: lock}
`)
	for _, tt := range []struct{ who, allowed, denied string }{
		{
			"bank",
			"lookup:bank publish:replica.bank subscribe:replica.bank publish:replica.bank.snapshots subscribe:REPLICA.Bank.snapshots",
			"lookup:bank2 lookup:bank* publish:bank subscribe:replica.^bank subscribe:replica.bank^ subscribe:replica.bank.* " +
				"subscribe:replica.bank.snapshots.snapshots remove:replica.bank register:replica.bank remove:bank call:bank.close lock:bank",
		},
		{"capital", "lookup:Bank subscribe:replica.^bank publish:replica.^bank.snapshots", "lookup:bank subscribe:replica.bank subscribe:replica.Bank"},
		{"longer", "publish:replica.bank.snapshots.snapshots", "publish:replica.bank.snapshots subscribe:replica.bank.snapshots"},
		{"branches", "lookup:bank.eu publish:replica.bank.eu.snapshots", "lookup:bank.us lookup:bank.* publish:replica.bank.us subscribe:replica.bank.snapshots"},
		{"every", "lookup:* subscribe:replica.bank", "subscribe:* subscribe:replica.* subscribe:replica. subscribe:replica.^1 publish:prices"},
		{"closed", "lookup:bank register:vault", "lookup:vault publish:replica.bank subscribe:replica.bank.snapshots"},
		{"sidecar", "lock:bank.members", "lock:bank lock:bank.fees lock:other.members"},
		{"member", "register:bank.members", "lock:bank.members"},
		{"lockless", "register:club.members", "lock:club.members"},
	} {
		for want, actions := range map[bool]string{true: tt.allowed, false: tt.denied} {
			for action := range strings.FieldsSeq(actions) {
				do, name, _ := strings.Cut(action, ":")
				if d := rules.Decide(acl.Caller{Name: tt.who}, do, name); d.Allowed != want {
					t.Errorf("%s %s: got %v (%v), want %v", tt.who, action, d.Allowed, d, want)
				}
			}
		}
	}
	const want = "line 2: may register:bank, which implies"
	if d := rules.Decide(acl.Caller{Name: "bank"}, acl.Publish, "replica.bank"); !strings.HasPrefix(d.String(), want) {
		t.Errorf("the reason is %q, want %q", d, want)
	}
}
