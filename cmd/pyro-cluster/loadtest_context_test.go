package main

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
)

// The context's secret file is missing, so a run that wants its credentials says so before it calls anybody.
func TestLoadtestUsesAContextOnlyForItsNodes(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	machine := env.Machine{ConfigDir: dir}
	contexts := "current: prod\ncontexts:\n  prod:\n    ns: 127.0.0.1:1\n    secret-file: " + filepath.Join(dir, "of-context") + "\n"
	writeFile(t, filepath.Join(dir, "contexts.yaml"), contexts)
	for _, test := range []struct {
		args []string
		want string // the secret file that is read
	}{
		{[]string{"PYRONAME:shop"}, "of-context"},
		{[]string{"--call", "PYRONAME:shop@127.0.0.1:1 price"}, "of-context"},
		{[]string{"PYRONAME:shop@127.0.0.1:2"}, ""},
		{[]string{"--call", "PYRONAME:shop@127.0.0.1:2 price"}, ""},
		{[]string{"PYRONAME:shop@127.0.0.1:2", "--secret-file", filepath.Join(dir, "of-flag")}, "of-flag"},
		{[]string{"--spawn", "nodes=1,replicas=1"}, ""},
	} {
		r := cliIn(t, machine, "", append([]string{"loadtest", "run", "--callers", "-1"}, test.args...)...)
		for _, file := range []string{"of-context", "of-flag"} {
			if strings.Contains(r.stderr, file) != (file == test.want) {
				t.Errorf("%q: got %q, want the secret file %q", test.args, r.stderr, test.want)
			}
		}
	}
}
