package main

import (
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/report"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testcert"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/tier"
)

func TestLoadtestPythonClientsWithCredentials(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	ca, dir := testcert.New(t, "ours"), t.TempDir()
	cert, key := ca.Issue(t, "all", "localhost", "127.0.0.1", "::1")
	secret := filepath.Join(dir, "secret")
	writeFile(t, secret, "open sesame\n")
	flags := []string{"--tls-cert", cert, "--tls-key", key, "--tls-ca", ca.File, "--secret-file", secret}
	node := start(t, oneNode(filepath.Join(dir, "data"), slices.Concat(flags, []string{"--tls-client-ca", ca.File})...)...)
	uri := uriOf(t, node.line("URI = "))
	node.line("ready")
	flags = append(flags, "--ns", join(uri.Host, uri.Port))
	start(t, slices.Concat([]string{"loadtest", "serve", "--group", "loadtest", "--ledger", filepath.Join(dir, "ledger")}, flags)...).line("serving")
	args := slices.Concat([]string{
		"loadtest", "run", "PYRONAME:loadtest", "--client", "python-threads,python-asyncio", "--python", e2e.Python(t), "--timeout", "1m",
		"--duration", "200ms", "--warmup", "0s", "--callers", "2", "--slo", "errors=0,lost=0",
	}, flags)
	must(t, args...)
	if runtime.GOOS != "windows" { // which has no name for standard input
		piped := exec.CommandContext(t.Context(), e2e.Program(t), append(args, "--secret-file", "/dev/stdin")...)
		piped.Stdin = strings.NewReader("open sesame\n")
		if out, err := piped.CombinedOutput(); err != nil {
			t.Errorf("the secret from a pipe: %v: %s", err, out)
		}
	}
}

func TestLoadtestCompareStrict(t *testing.T) {
	t.Parallel()
	files := func(p50s ...float64) (paths []string) {
		for _, p50 := range p50s {
			counts := report.Counts{Good: 100, Latency: report.Latency{P50: p50}}
			var b strings.Builder
			if err := (&report.Report{Schema: report.Schema, Phases: []report.Phase{{Name: "run", Counts: counts}}}).Write(&b); err != nil {
				t.Fatal(err)
			}
			paths = append(paths, filepath.Join(t.TempDir(), "report.json"))
			writeFile(t, paths[len(paths)-1], b.String())
		}
		return paths
	}
	steady, erratic := files(200, 201, 202), files(200, 2000, 9000)
	for _, test := range []struct {
		args []string
		code int
		want string
	}{
		{slices.Concat(steady, []string{"--strict"}), env.ExitOK, "B is not worse"},
		{erratic, env.ExitOK, "CANNOT TELL"},
		{slices.Concat(erratic, []string{"--strict"}), env.ExitFailed, `cannot tell: p50 of "run"`},
	} {
		r := cli(t, slices.Concat([]string{"loadtest", "compare"}, steady, []string{"vs"}, test.args)...)
		if r.code != test.code || !strings.Contains(r.stdout+r.stderr, test.want) {
			t.Errorf("exit %d, %s%s; want %d and %q", r.code, r.stdout, r.stderr, test.code, test.want)
		}
	}
}
