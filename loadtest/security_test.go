package loadtest

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/acl"
)

func fileWith(t *testing.T, name, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestSecuritySettings(t *testing.T) {
	t.Parallel()
	const programs = "call: PYRONAME:bank pid\nspawn: bank=1,shop=1\ncommand: [bank=true, shop=true]\n"
	aclOf := func(rules string) string { return "acl-file: " + fileWith(t, "rules.yaml", rules) + "\n" }
	valid := aclOf("rules: [{who: joe, may: all}]")
	for scenario, want := range map[string]string{
		programs + "secure: true":                             "identities bank load shop",
		programs + valid + "identity: [joe, shop=joe]":        "identities bank joe",
		programs + valid + "setup: x":                         "identities bank load setup shop",
		programs + valid + "setup: x\nidentity: setup=ann":    "identities ann bank load shop",
		"target: PYRONAME:bank\nsetup: x":                     "--setup prepares the nodes of --spawn",
		programs + valid + "identity: setup=ann":              "for the command of --setup",
		programs + "identity: joe":                            "add --secure",
		programs + valid + "identity: [joe, ann]":             "twice for the load",
		programs + valid + "identity: [bank=joe, bank=ann]":   "twice for bank",
		programs + valid + "identity: till=joe":               "has no program till",
		programs + valid + "identity: bank=":                  "write NAME=IDENTITY",
		programs + valid + "identity: pyro-cluster-loadtest":  "the load tester's own",
		programs + "acl-file: missing.yaml":                   "--acl-file: open missing.yaml",
		programs + aclOf("rules:\n- {who: joe, may: juggle}"): "rules.yaml: line 2",
		"target: PYRONAME:bank\nsecure: true":                 "the cluster that --spawn starts",
		"spawn: replicas=1\n" + valid:                         "test servers enforce no rules",
	} {
		s, err := scenarioOf(t, scenario)
		if err != nil {
			t.Fatal(err)
		}
		var got string
		if c, err := s.Config(asText); err != nil {
			got = err.Error()
		} else {
			got = "identities " + strings.Join(c.userIdentities(), " ")
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q", scenario, got, want)
		}
	}
}

func TestTesterRuleChangesNothingForOthers(t *testing.T) {
	t.Parallel()
	for _, text := range []string{
		"# a comment\nrules:\n    - who: &staff [joe, 007]\n      may: 'call:bank.*'\n\n    - who: *staff\n      may not: call:bank.close\n...\n",
		"{\"rules\": [\n{\"who\": [\"joe\", \"007\"], \"may\": \"call:bank.*\"}, {\"who\": \"jo\\u00eb \\\"x\\\"\", \"may\": \"all\"}]}",
		"rules:\r\n- who: joe\r\n  may: lookup",
	} {
		read, err := readRules(fileWith(t, "rules.yaml", text))
		if err != nil {
			t.Fatal(err)
		}
		given, _ := acl.Parse(text) // readRules has accepted it
		applied, err := acl.Parse(read.text)
		if err != nil {
			t.Fatalf("%s: %v", read.text, err)
		}
		var ofTester []string
		for _, action := range []string{"call:bank.pay", "call:bank.close", "lookup:bank", "subscribe:jobs", "register:bank", "admin"} {
			do, name, _ := acl.ParseAction(action)
			for _, who := range []string{"joe", "007", `joë "x"`, "load"} {
				caller := acl.Caller{Name: who}
				if got, want := applied.Decide(caller, do, name), given.Decide(caller, do, name); got != want {
					t.Errorf("%s: %s, %s: got %v, want %v", read.text, who, action, got, want)
				}
			}
			if applied.Decide(acl.Caller{Name: testerIdentity}, do, name).Allowed {
				ofTester = append(ofTester, do)
			}
		}
		if want := []string{acl.Lookup, acl.Subscribe}; !slices.Equal(ofTester, want) {
			t.Errorf("%s: the tester may %q, want %q", read.text, ofTester, want)
		}
	}
}

func TestRuleForLocalProgramsIsDoubted(t *testing.T) {
	t.Parallel()
	read, err := readRules(fileWith(t, "rules.yaml", "rules:\n- {who: local, may: admin}\n- {who: [ann, local], may: all}\n- {who: local, may not: lock}"))
	if err != nil || len(read.warnings) != 1 || !strings.Contains(read.warnings[0], "line 3: on one machine every caller is local") {
		t.Errorf("got %q, %v; want a warning of line 3", read.warnings, err)
	}
}
