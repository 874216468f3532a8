package acl_test

import (
	"fmt"
	"log/slog"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/acl"
)

func TestCheckGivesTheRightSpelling(t *testing.T) {
	t.Parallel()
	const both = `["call:bank.close", "call:bank.open"]`
	for _, c := range []struct{ who, not, want string }{
		{"joe", "call:bank.close, call:bank.open", both},
		{"joe", "\n      call:bank.close\n      call:bank.open", both},
		{"joe", `["call:bank.close; call:bank.open"]`, both},
		{"joe", "call:bank.close, admin", `["call:bank.close", "admin"]`},
		{"joe", `"call: bank.close"`, `write "call:bank.close"`},
		{"joe", `["call:bank.close "]`, `write "call:bank.close"`},
		{"joe", "call:bank.close()", "matches no method"},
		{"joe", "call:bank.close,open", "matches no method"},
		{"joe", "call:bank.", "matches no method"},
		{"joe", "lookup:PYRONAME:bank", `write "lookup:bank"`},
		{"joe", "lookup:bank,shop", `["lookup:bank", "lookup:shop"]`},
		{"joe", "lookup:bank shop", `["lookup:bank", "lookup:shop"]`},
		{"joe, ann", "call", `["joe", "ann"]`},
		{"[joe ann]", "call", `["joe", "ann"]`},
		{`"joe "`, "call", `write "joe"`},
		{"Anyone", "call", "write anyone"},
		{"EVERYONE", "call", "write anyone"},
		{`"Joe Smith"`, `"lookup:front desk"`, ""},
		{`["Smith, Joe", "Local"]`, `["lookup:a,b", "lookup:door lock", "call:front desk.*"]`, ""},
		{"[joe, desk-*]", "[lookup, call:bank.*, publish:a.>]", ""},
	} {
		err := parse(t, fmt.Sprintf("rules:\n  - who: %s\n    may not: %s\n", c.who, c.not)).Check()
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("who: %s, may not: %s: got %v, want %q", c.who, c.not, err, c.want)
		}
	}
}

// However a list is written, it is refused, or it denies each of its items to each of its names.
func TestAcceptedListsDenyEveryItem(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2))
	pick := func(words ...string) string { return words[random.IntN(len(words))] }
	write := func(a, b string) string {
		return fmt.Sprintf(pick("%s", "[%s]", "[%s]", "\n      - %s", "|\n      %s"), a+pick(", ", ", ", ",", " ", "; ", "\n      ", "\n      - ")+b)
	}
	accepted := 0
	for range 2000 {
		denied := []string{pick("call:bank.close", "lookup:a", "admin"), pick("call:bank.open", "lock:b", "admin")}
		text := fmt.Sprintf("rules:\n  - {who: anyone, may: all}\n  - who: %s\n    may not: %s\n", write("joe", "ann"), write(denied[0], denied[1]))
		rules, err := acl.Parse(text)
		if err != nil || rules.Check() != nil {
			continue
		}
		accepted++
		for _, who := range []string{"joe", "ann"} {
			for _, permission := range denied {
				if do, name, _ := acl.ParseAction(permission); rules.Decide(acl.Caller{Name: who}, do, name).Allowed {
					t.Fatalf("%s may %s in spite of\n%s", who, permission, text)
				}
			}
		}
	}
	if accepted == 0 {
		t.Error("no list was accepted")
	}
}

func TestStoredMistakeLoadsWithWarning(t *testing.T) {
	t.Parallel()
	const text = "rules:\n  - who: anyone\n    may: all\n  - who: joe, ann\n    may not: call\n"
	var log strings.Builder
	g := acl.NewGuard(func() (string, uint64) { return text, 1 }, acl.GuardOptions{Logger: slog.New(slog.NewTextHandler(&log, nil))})
	for range 2 {
		if !g.Rules().Decide(acl.Caller{Name: "eve"}, acl.Lookup, "bank").Allowed {
			t.Error("the stored rules were not loaded")
		}
	}
	if strings.Count(log.String(), "line 4: who") != 1 {
		t.Errorf("logged %q, want one warning", &log)
	}
	if g.CheckRules(t.Context(), text) == nil {
		t.Error("the same text is accepted as new rules")
	}
}
