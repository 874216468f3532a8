package main

import (
	"log/slog"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
)

func TestGuardsThatAreOffByMistake(t *testing.T) {
	t.Parallel()
	for _, r := range []struct{ line, variable, refusal, warning string }{
		{line: "server"},
		{line: "server --tls-ca=", warning: "servers are called without TLS, because --tls-ca is empty"},
		{line: "server --secret-file s", variable: "PCLUSTER_SECRET_FILE="},
		{line: "server", variable: "PCLUSTER_SECRETS_FILE=s", refusal: "reads PCLUSTER_SECRET_FILE, and not PCLUSTER_SECRETS_FILE"},
		{line: "server", variable: "PCLUSTER_SECRET=s", refusal: "reads PCLUSTER_SECRET_FILE"},
		{line: "server --secret-file s", variable: "PCLUSTER_SECRET=s"},
		{line: "server", variable: "PCLUSTER_SERVER_ACL_FILE=r", refusal: "reads PCLUSTER_ACL_FILE"},
		{line: "server", variable: "PCLUSTER_ACL=r", refusal: "reads PCLUSTER_ACL_FILE"},
		{line: "server", variable: "PCLUSTER_BACKUPDIR=saved", refusal: "reads PCLUSTER_BACKUP_DIR"},
		{line: "server", variable: "PCLUSTER_TLS=required"},
		{line: "server", variable: "PCLUSTER_NODE=n1"},
		{line: "server", variable: "PCLUSTER_AGENT_HOST_TLS_CLIENT_CA=ca"},
		{line: "server", variable: "PCLUSTER_SERVICE_HOST=10.0.0.1"}, // Kubernetes sets it for a Service "pcluster".
		{line: "gateway", variable: "PCLUSTER_GATEWAY_KEY_FILE=k", refusal: "reads PCLUSTER_GATEWAY_GATEWAY_KEY_FILE"},
		{line: "gateway", variable: "PCLUSTER_GATEWAY_KEYFILE=k", refusal: "reads PCLUSTER_GATEWAY_GATEWAY_KEY_FILE"},
		{line: "gateway", variable: "PCLUSTER_GATEWAY_KEY=k", refusal: "reads PCLUSTER_GATEWAY_GATEWAY_KEY_FILE"},
		{line: "gateway", variable: "PCLUSTER_GATEWAY_GATEWAY_KEY_FILE=k"},
		{line: "agent host", variable: "PCLUSTER_TLS_CLIENT_CA=ca", refusal: "reads PCLUSTER_AGENT_HOST_TLS_CLIENT_CA"},
		{line: "agent host", variable: "PCLUSTER_TAG=latest"}, // It differs from PCLUSTER_MAY in two letters.
		{line: "ns list --secret-file s", variable: "PCLUSTER_TLSCA=ca", refusal: "reads PCLUSTER_TLS_CA"},
		{line: "ns list --secret-file s", variable: "PCLUSTER_TSL_CA=ca", refusal: "reads PCLUSTER_TLS_CA"},
		{line: "ns list --secret-file s", variable: "PCLUSTER_TLS_CA=", warning: "the secret is sent without TLS"},
		{line: "ns list", variable: "PCLUSTER_TLS_CA="},
	} {
		name, value, _ := strings.Cut(r.variable, "=")
		e := &env.Env{Machine: env.Machine{Variables: map[string]string{name: value}}}
		cmd, args, err := newRoot(e).Find(strings.Fields(r.line))
		if err != nil {
			t.Fatal(err)
		}
		if err := cmd.ParseFlags(args); err != nil {
			t.Fatal(err)
		}
		if err := (settingsLoader{e}).load(cmd); err != nil {
			t.Fatal(err)
		}
		var refusal string
		if err := checkGuards(e.Machine, cmd); err != nil {
			refusal = err.Error()
		}
		var log strings.Builder
		warnOfDisabledGuards(e.Machine, cmd, slog.New(slog.NewTextHandler(&log, nil)))
		matches := func(got, want string) bool { return strings.Contains(got, want) && (got == "") == (want == "") }
		if !matches(refusal, r.refusal) || !matches(log.String(), r.warning) {
			t.Errorf("%s %s: got the refusal %q and the warning %q, want %q and %q", r.variable, r.line, refusal, log.String(), r.refusal, r.warning)
		}
	}
}

func TestEmptyGuardsAreErrors(t *testing.T) {
	t.Parallel()
	operands := map[string]string{"keeper": " dir", "agent host": " site --signers=none"}
	for _, g := range guards {
		if g.flag == "tls-ca" {
			continue
		}
		for _, command := range g.commands {
			line := command + operands[command] + " --" + g.flag + "="
			if r := cli(t, strings.Fields(line)...); r.code != env.ExitUsage || !strings.Contains(r.lastLine(), "--"+g.flag+" is empty") {
				t.Errorf("%s: exit %d, %q", line, r.code, r.stderr)
			}
		}
	}
}

func TestEmptyVariableOfAGuardIsAnError(t *testing.T) {
	t.Parallel()
	config := filepath.Join(t.TempDir(), "node.yaml")
	writeFile(t, config, "data-dir: "+t.TempDir()+"\nexpect: 1\n")
	root := newRoot(&env.Env{Machine: env.Machine{Variables: map[string]string{"PCLUSTER_SECRET_FILE": ""}}})
	root.SetArgs([]string{"config", "check", config})
	if err := root.ExecuteContext(t.Context()); err == nil || !strings.Contains(err.Error(), "PCLUSTER_SECRET_FILE is empty") {
		t.Errorf("got %v, want the variable", err)
	}
}

func TestConfigCheckOfEmptyGuards(t *testing.T) {
	t.Parallel()
	config := filepath.Join(t.TempDir(), "node.yaml")
	for key, want := range map[string]struct {
		code int
		text string
	}{
		"secret-file": {env.ExitUsage, "--secret-file is empty (" + config + ":4)"},
		"tls-ca":      {env.ExitOK, `"msg":"servers are called without TLS`},
	} {
		writeFile(t, config, "data-dir: "+t.TempDir()+"\nexpect: 1\nlog-format: json\n"+key+": ''\n")
		if r := cli(t, "config", "check", config); r.code != want.code || !strings.Contains(r.stderr, want.text) {
			t.Errorf("%s: got exit %d and %q, want %+v", key, r.code, r.stderr, want)
		}
	}
}

func TestFilesOfCredentialsHaveALimit(t *testing.T) {
	t.Parallel()
	large := filepath.Join(t.TempDir(), "large")
	writeFile(t, large, strings.Repeat("a", 8<<20+1))
	for _, args := range [][]string{
		{"ns", "list", "--secret-file", large},
		{"ns", "list", "--tls-ca", large},
		{"ns", "list", "--tls-ca", "system", "--tls-cert", large, "--tls-key", large},
		{"gateway", "--gateway-key-file", large},
		{"agent", "host", "site", "--signers", large},
		oneNode(t.TempDir(), "--secret-file", large),
	} {
		if r := cli(t, args...); r.code != env.ExitUsage || !strings.Contains(r.stderr, large+" has more than 8 MiB") {
			t.Errorf("%v: exit %d, %.200q", args, r.code, r.stderr)
		}
	}
}
