package main

import (
	"log/slog"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
)

func TestWarningsOfDisabledGuards(t *testing.T) {
	t.Parallel()
	type row struct{ line, variable, want string }
	rows := []row{
		{"server", "", ""},
		{"server --tls-ca=", "", "servers are called without TLS, because --tls-ca is empty"},
		{"server --secret-file s", "PCLUSTER_SECRET_FILE=", ""},
		{"server", "PCLUSTER_SECRETS_FILE=s", "reads PCLUSTER_SECRET_FILE, and not PCLUSTER_SECRETS_FILE"},
		{"server", "PCLUSTER_SECRET=s", "reads PCLUSTER_SECRET_FILE"},
		{"server", "PCLUSTER_SERVER_ACL_FILE=r", "reads PCLUSTER_ACL_FILE"},
		{"server", "PCLUSTER_TLS=required", ""},
		{"server", "PCLUSTER_AGENT_HOST_TLS_CLIENT_CA=ca", ""},
		{"gateway", "PCLUSTER_GATEWAY_KEY_FILE=k", "reads PCLUSTER_GATEWAY_GATEWAY_KEY_FILE"},
		{"gateway", "PCLUSTER_GATEWAY_KEYFILE=k", "reads PCLUSTER_GATEWAY_GATEWAY_KEY_FILE"},
		{"gateway", "PCLUSTER_GATEWAY_KEY=k", "reads PCLUSTER_GATEWAY_GATEWAY_KEY_FILE"},
		{"gateway", "PCLUSTER_GATEWAY_GATEWAY_KEY_FILE=k", ""},
		{"agent host", "PCLUSTER_TLS_CLIENT_CA=ca", "reads PCLUSTER_AGENT_HOST_TLS_CLIENT_CA"},
		{"ns list --secret-file s", "PCLUSTER_TLS_CA=", "the secret is sent without TLS"},
		{"ns list", "PCLUSTER_TLS_CA=", ""},
	}
	for _, r := range rows {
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
		if err := checkGuards(e.Machine, cmd); err != nil {
			t.Errorf("%s %s: %v", r.variable, r.line, err)
		}
		var log strings.Builder
		warnOfDisabledGuards(e.Machine, cmd, slog.New(slog.NewTextHandler(&log, nil)))
		if got := log.String(); !strings.Contains(got, r.want) || (r.want == "" && got != "") {
			t.Errorf("%s %s: got %q, want %q", r.variable, r.line, got, r.want)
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
