package main

import (
	"encoding/json"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
)

// savedAsUTF16 encodes ASCII text as Windows PowerShell does.
func savedAsUTF16(text string) string {
	return "\xff\xfe" + strings.Join(strings.Split(strings.ReplaceAll(text, "\n", "\r\n"), ""), "\x00") + "\x00"
}

func savedFile(t *testing.T, name, text string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), name)
	writeFile(t, file, text)
	return file
}

// shownValue returns the value that "config show" prints for a flag.
func shownValue(t *testing.T, machine env.Machine, flag string, args ...string) string {
	t.Helper()
	r := cliIn(t, machine, "", append([]string{"config", "show"}, append(args, "-o", "json")...)...)
	var all []setting
	if err := json.Unmarshal([]byte(r.stdout), &all); err != nil {
		return r.stderr
	}
	for _, s := range all {
		if s.Flag == flag {
			return s.Value
		}
	}
	return "no such flag"
}

func TestSpellingsInFlagsVariablesAndFiles(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ flag, text, want string }{
		{"backup-every", "1d12h", "36h0m0s"},
		{"backup-every", "1w", "168h0m0s"},
		{"backup-every", "30", "want a unit"},
		{"backup-keep", "010", "10"},
		{"backup-keep", "2.7", "want a whole number"},
		{"pprof", "yes", "true"},
		{"pprof", "Off", "false"},
		{"pprof", "maybe", "want true or false"},
		{"log-level", "WARN", "warn"},
		{"join", "a:1, b:2", "a:1,b:2"},
	} {
		name := env.VariablePrefix + strings.ToUpper(strings.ReplaceAll(c.flag, "-", "_"))
		for source, got := range map[string]string{
			"flag":     shownValue(t, env.Machine{}, c.flag, "server", "--"+c.flag+"="+c.text),
			"variable": shownValue(t, env.Machine{Variables: map[string]string{name: c.text + "\r"}}, c.flag, "server"),
			"file":     shownValue(t, env.Machine{}, c.flag, "server", "--config", savedFile(t, "node.yaml", savedAsUTF16(c.flag+": "+c.text+"\n"))),
			"quoted":   shownValue(t, env.Machine{}, c.flag, "server", "--config", savedFile(t, "node.yaml", c.flag+": '"+c.text+"'\n---\n")),
		} {
			refused := strings.HasPrefix(c.want, "want") && strings.Contains(got, c.want) && (strings.Contains(got, c.flag) || strings.Contains(got, name))
			if got != c.want && !refused {
				t.Errorf("%s %s as a %s: got %q, want %q", c.flag, c.text, source, got, c.want)
			}
		}
	}
	if got := shownValue(t, env.Machine{}, "max-memory", "agent", "host", "--max-memory", "1Gi"); got != "1024" {
		t.Errorf("a size for a flag in MiB: got %q", got)
	}
}

func TestListInFileGivesRepeatedFlag(t *testing.T) {
	t.Parallel()
	for text, want := range map[string][]string{"route: [a., b.]": {"a.", "b."}, "route: a.": {"a."}, "route: []": {}, "route: ''": {""}} {
		e := &env.Env{}
		server, _, err := newRoot(e).Find([]string{"server"})
		if err == nil {
			err = server.ParseFlags([]string{"--config", savedFile(t, "node.yaml", text)})
		}
		if err == nil {
			err = settingsLoader{e}.loadFile(server)
		}
		if err != nil {
			t.Fatal(err)
		}
		if got := server.Flag("route").Value.(interface{ GetSlice() []string }).GetSlice(); !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %q, want %q", text, got, want)
		}
	}
}

func TestContextsAsPeopleWriteThem(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"Current: prod\nContexts:\n  prod: {NS: 'a:1,b:2'}":                        "a:1,b:2",
		"current: prod\ncontexts:\n  prod: {ns: ['a:1', 'b:2'], timeout: 1 min}":   "a:1,b:2",
		"x: &nodes {ns: 'a:1,b:2'}\ncurrent: prod\ncontexts: {prod: {<<: *nodes}}": "a:1,b:2",
		"current-context: prod\ncontexts:\n  prod: {ns: 'a:1'}":                    `contexts.yaml:1: unknown key "current-context"`,
		"current: prod\ncontexts:\n  - prod":                                       "contexts.yaml:3: want lines of KEY: VALUE",
		"current: prod\ncontexts:\n  prod: {ns: 'a:1'}\n---\ncurrent: dev":         "more than one document",
		"version: 2\ncontexts: [prod]\nclusters: {}":                               "newer version",
	} {
		got := shownValue(t, env.Machine{ConfigDir: filepath.Dir(savedFile(t, "contexts.yaml", text))}, "ns", "ns", "list")
		if !strings.Contains(got, want) {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}

func TestRulesThatMatchNothing(t *testing.T) {
	t.Parallel()
	const allow = "rules:\n  - who: anyone\n    may: call\n"
	for _, c := range []struct {
		text string
		code int
		want string // on standard error
	}{
		{allow + "  - who: joe\n    may not: call:bank.close, call:bank.open\n", env.ExitUsage, `line 5: may not: "call:bank.close, call:bank.open" is one permission: write a list, ["call:bank.close", "call:bank.open"]`},
		{allow + "  - who: joe, ann\n    may not: call\n", env.ExitUsage, `["joe", "ann"]`},
		{allow + "  - who: Joe Smith\n    may: lookup\n", 0, "warning: line 4"},
		{savedAsUTF16(allow), 0, ""},
		{allow + "# J\xfcrgen\n", env.ExitUsage, "line 4: not UTF-8"},
	} {
		r := cliInput(t, c.text, "acl", "test", "-", "--as", "joe", "--do", "call:bank.close")
		if r.code != c.code || !strings.Contains(r.stderr, c.want) {
			t.Errorf("%q: exit %d, %q; want %d, %q", c.text, r.code, r.stderr, c.code, c.want)
		}
	}
}

func TestNameLineWithComment(t *testing.T) {
	t.Parallel()
	const line = "shop PYRO:shop@h:1 east"
	if row, err := parseLine(line+"  # was in group:shops", nil); err != nil || !reflect.DeepEqual(row.Tags, []string{"east"}) {
		t.Errorf("got %+v, %v; want the tag east alone", row, err)
	}
	for _, text := range []string{line + " #was in group:shops", line + ", west", `"shop" PYRO:shop@h:1`} {
		if row, err := parseLine(text, nil); err == nil {
			t.Errorf("%q: got %+v, want an error", text, row)
		}
	}
}

func TestHandshakeFileAsPeopleSaveIt(t *testing.T) {
	t.Parallel()
	dict := map[string]any{"user": "joe"}
	for text, want := range map[string]any{
		"\ufeff{\"user\": \"joe\"}\r\n":             dict,
		savedAsUTF16("{\n  \"user\": \"joe\"\n}\n"): dict,
		"{\"user\": \"joe\"}\nolder secret\n":       dict,
		"# of joe\n\n1234\n":                        "1234",
		"// of joe\n{\"user\": \"joe\"}":            nil,
		"```json\n{\"user\": \"joe\"}\n```":         nil,
		"{x7!secret":                                "{x7!secret",
		"{'user': 'joe'}":                           nil,
		"{\n\"user\": \"joe\",\n}":                  nil,
	} {
		f := callFlags{handshakeFile: savedFile(t, "handshake", text)}
		if got, err := f.handshake(); !reflect.DeepEqual(got, want) || (err != nil) != (want == nil) {
			t.Errorf("%q: got %#v, %v; want %#v", text, got, err, want)
		}
	}
}

func TestJSONArgumentWithSurroundingSpace(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]any{
		"\ufeff[1]\r": []any{int64(1)},
		"42 ":         int64(42),
		" word ":      " word ",
		"\"b\xfcro\"": "\"b\xfcro\"", // not U+FFFD
	} {
		if got := env.JSONValue(text); !reflect.DeepEqual(got, want) {
			t.Errorf("%q: got %#v, want %#v", text, got, want)
		}
	}
}
