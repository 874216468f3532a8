package agents_test

import (
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/agents"
)

func TestKeysAndSignersAsPeopleSaveThem(t *testing.T) {
	t.Parallel()
	key, err := agents.NewKey("joe")
	if err != nil {
		t.Fatal(err)
	}
	private, err := key.MarshalText()
	if err != nil {
		t.Fatal(err)
	}
	for name, change := range map[string]func(string) string{
		"byte order mark": func(s string) string { return "\ufeff" + s },
		"CRLF":            func(s string) string { return strings.ReplaceAll(s, "\n", "\r\n") },
		"comment and CR":  func(s string) string { return strings.ReplaceAll("\n# joe's\n"+s, "\n", "\r") },
		"UTF-16":          func(s string) string { return "\xff\xfe" + strings.Join(strings.Split(s, ""), "\x00") + "\x00" },
	} {
		var got agents.Key
		if err := got.UnmarshalText([]byte(change(string(private)))); err != nil || got.Line() != key.Line() {
			t.Errorf("%s: the key of %q, %v", name, got.Name, err)
		}
		if signers, err := agents.ParseSigners(change(key.Line())); err != nil || signers["joe"] == nil {
			t.Errorf("%s: signers %v, %v", name, signers, err)
		}
	}
}
