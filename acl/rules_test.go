package acl_test

import (
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/acl"
)

func parse(t testing.TB, text string) *acl.Rules {
	t.Helper()
	r, err := acl.Parse(text)
	if err != nil {
		t.Fatalf("%v in\n%s", err, text)
	}
	return r
}

func TestDecide(t *testing.T) {
	t.Parallel()
	rules := parse(t, `rules:
  - who: &desks [joe, "desk-*"]
    may: [lookup, "call:bank.deposit", "call:stock.*", "register:desk.*", "subscribe:prices.*", "publish:Desk.*"]
  - who: anyone
    may: lookup:public.*
  - who: *desks
    may not: [call:stock.close, "lookup:secret.*"]
  - who: ops
    may: all
    may not: call:bank.deposit
  - who: local
    may: admin
`)
	for _, tt := range []struct {
		who, do string
		want    string // the reason, with what decides first
	}{
		{"joe", "call:bank.deposit", "line 2: may call:bank.deposit"},
		{"joe", "call:bank.withdraw", "no rule allows it"},
		{"joe", "call:bank.eu.deposit", "no rule allows it"}, // another object
		{"desk-7", "call:stock.buy", "line 2: may call:stock.*"},
		{"desk-7", "call:stock.close", "line 6: may not call:stock.close"},
		{"desk-7", "call:stock.us.buy", "no rule allows it"}, // the star is for the methods of stock
		{"desk", "call:stock.buy", "no rule allows it"},
		{"joe", "lookup:bank", "line 2: may lookup"},
		{"joe", "lookup:secret.x", "line 6: may not lookup:secret.*"},
		{"joe", "register:desk.7", "line 2: may register:desk.*"},
		{"joe", "remove:desk.7", "no rule allows it"},
		{"joe", "subscribe:prices.>", "line 2: may subscribe:prices.*"},
		{"joe", "subscribe:*", "no rule allows it"},                       // only some of them
		{"joe", "subscribe:Prices.EUR", "line 2: may subscribe:prices.*"}, // topics are the same in any case
		{"joe", "publish:desk.1", "line 2: may publish:Desk.*"},
		{"joe", "register:Desk.7", "no rule allows it"}, // names are not
		{"", "lookup:public.x", "line 4: may lookup:public.*"},
		{"", "lookup:bank", "no rule allows it"},
		{"anyone", "call:bank.deposit", "no rule allows it"},
		{"local", "admin", "no rule allows it"}, // a name is no place
		{"ops", "admin", "line 8: may all"},
		{"ops", "remove:*", "line 8: may all"},
		{"ops", "call:bank.deposit", "line 8: may not call:bank.deposit"},
		{"ops", "call:*.*", "line 8: may not call:bank.deposit"}, // one of them is forbidden
		{"ops", "call:stock.*", "line 8: may all"},
	} {
		do, name, err := acl.ParseAction(tt.do)
		if err != nil {
			t.Error(err)
			continue
		}
		d := rules.Decide(acl.Caller{Name: tt.who}, do, name)
		if allowed := strings.Contains(tt.want, ": may ") && !strings.Contains(tt.want, "may not"); d.String() != tt.want || d.Allowed != allowed {
			t.Errorf("%q %s: got %v (%v), want %s", tt.who, tt.do, d, d.Allowed, tt.want)
		}
	}
	if d := rules.Decide(acl.Caller{Local: true}, acl.Admin, ""); !d.Allowed {
		t.Errorf("a program of this machine may not administer: %v", d)
	}
}

// Stars in a question stand for all names: what is said of all holds for each.
func TestDecideAboutMany(t *testing.T) {
	t.Parallel()
	texts := []string{"", "a", "b", "ab", "ba", "aab", "abab"}
	patterns := []string{"*", "a*", "*b", "a*b", "ab", "a", "*a*", "ab*"}
	for _, may := range patterns {
		for _, not := range patterns {
			rules := parse(t, "rules: [{who: anyone, may: 'lookup:"+may+"', may not: 'lookup:"+not+"'}]")
			for _, question := range patterns {
				if !rules.Decide(acl.Caller{}, acl.Lookup, question).Allowed {
					continue
				}
				for _, text := range texts {
					one := parse(t, "rules: [{who: anyone, may: 'lookup:"+question+"'}]")
					if text != "" && one.Decide(acl.Caller{}, acl.Lookup, text).Allowed && !rules.Decide(acl.Caller{}, acl.Lookup, text).Allowed {
						t.Errorf("may %s, may not %s: allowed for all of %s, but not for %s", may, not, question, text)
					}
				}
			}
		}
	}
}

func TestParseErrors(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct{ text, want string }{
		{"", "no rules"},
		{"rules: []", "no rules"},
		{"rule: []", `line 1: want "rules:"`},
		{"- who: joe", `line 1: want "rules:"`},
		{"rules:\n  - who: everybody\n    may: admin", `want "anyone"`},
		{"rules:\n  - who: joe\n    may not: lookup\n    may not: lock", "line 4: may not is there twice"},
		{"rules:\n  - joe", `line 2: want a rule`},
		{"rules:\n  - who: joe", `line 2: want "who", and "may"`},
		{"rules:\n  - may: admin", `line 2: want "who", and "may"`},
		{"rules:\n  - who: joe\n    may: fly", `line 3: may: "fly": unknown action "fly": want one of lookup, `},
		{"rules:\n  - who: joe\n    may: 'lookup:'", "want the action alone"},
		{"rules:\n  - who: joe\n    may: admin:x", "want the action alone"},
		{"rules:\n  - who: joe\n    may: call:bank", "call:bank.* for all methods"},
		{"rules:\n  - who: joe\n    may: {x: y}", "want a text, or a list"},
		{"rules:\n  - who: joe\n    must: admin", `want "who", "may" or "may not"`},
		{"rules:\n  - who: joe\n    may: admin\n---\nrules: []", "want one document"},
		{strings.Repeat("#", acl.MaxBytes+1), "want at most"},
		{"rules:\n- &a {who: [" + strings.Repeat("x,", 1000) + "x], may: lookup}\n" + strings.Repeat("- *a\n", acl.MaxBytes/1000+1), "repeat too much"},
		{"rules: &a [*a]", "a"}, // which contains itself
	} {
		if _, err := acl.Parse(tt.text); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%.60q: got %v, want %s", tt.text, err, tt.want)
		}
	}
	for _, text := range []string{"fly:x", "lookup", "admin:x", "call:bank", "all", ""} {
		if _, _, err := acl.ParseAction(text); err == nil {
			t.Errorf("action %q: no error", text)
		}
	}
}
