package acl_test

import (
	"testing"

	"github.com/pyro-cluster/pyro-cluster/acl"
)

func TestRulesEqual(t *testing.T) {
	t.Parallel()
	const joe = "rules: [{who: joe, may: lock}]"
	for name, tt := range map[string]struct {
		a, b string
		want bool
	}{
		"layout":         {joe, "# ours\nrules:\n- may: ['lock:*']\n  who: [joe]\n", true},
		"order of items": {"rules: [{who: [a, b], may: [lock, call]}]", "rules: [{who: [b, a], may: [call, lock]}]", true},
		"order of rules": {"rules: [{who: a, may: all}, {who: b, may: lock}]", "rules: [{who: b, may: lock}, {who: a, may: all}]", true},
		"the default":    {acl.Default, joe, false},
		"another user":   {joe, "rules: [{who: ann, may: lock}]", false},
		"another action": {joe, "rules: [{who: joe, may: call}]", false},
		"another name":   {joe, "rules: [{who: joe, may: 'lock:a'}]", false},
		"another method": {"rules: [{who: a, may: 'call:b.x'}]", "rules: [{who: a, may: 'call:b.y'}]", false},
		"a denial":       {joe, "rules: [{who: joe, may: lock, may not: 'lock:a'}]", false},
	} {
		a, errA := acl.Parse(tt.a)
		b, errB := acl.Parse(tt.b)
		if errA != nil || errB != nil {
			t.Fatal(name, errA, errB)
		}
		if got := a.Equal(b); got != tt.want {
			t.Errorf("%s: got %v, want %v", name, got, tt.want)
		}
	}
}
