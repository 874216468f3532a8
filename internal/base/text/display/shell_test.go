package display

import "testing"

func TestShellWord(t *testing.T) {
	for name, want := range map[string]string{
		"shop.eu-1": "shop.eu-1",
		"":          "''",
		"a <b> $c":  "'a <b> $c'",
		"ann's":     `'ann'\''s'`,
		`a"b`:       "NAME",
		`a\b`:       "NAME",
		"a\nb":      "NAME",
		"a\u202eb":  "NAME",
		"--all":     "NAME",
	} {
		if got := ShellWord(name); got != want {
			t.Errorf("%q: got %s, want %s", name, got, want)
		}
	}
}
