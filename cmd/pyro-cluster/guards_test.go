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
	config := filepath.Join(t.TempDir(), "node.yaml")
	writeFile(t, config, "acl-file: ''\n")
	type row struct{ line, variable, want string }
	rows := []row{
		{"server", "", ""},
		{"server --config " + config, "", "--acl-file is empty"},
		{"server", "PCLUSTER_SECRET_FILE=", "clients need no secret, because PCLUSTER_SECRET_FILE is empty"},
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
	for _, g := range guards {
		for _, command := range g.commands {
			rows = append(rows, row{command + " --" + g.flag + "=", "", g.ifOff})
		}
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
		var log strings.Builder
		warnOfDisabledGuards(e.Machine, cmd, slog.New(slog.NewTextHandler(&log, nil)))
		if got := log.String(); !strings.Contains(got, r.want) || (r.want == "" && got != "") {
			t.Errorf("%s %s: got %q, want %q", r.variable, r.line, got, r.want)
		}
	}
}

func TestCommandsWarnAtTheStart(t *testing.T) {
	t.Parallel()
	config := filepath.Join(t.TempDir(), "node.yaml")
	writeFile(t, config, "data-dir: "+t.TempDir()+"\nexpect: 1\nsecret-file: ''\nlog-format: json\n")
	if r := cli(t, "config", "check", config); r.code != env.ExitOK || !strings.Contains(r.stderr, `"msg":"clients need no secret`) {
		t.Errorf("a node: exit %d, %q", r.code, r.stderr)
	}
	if r := cli(t, "gateway", "--gateway-key-file=", "--gateway-timeout=0s"); !strings.Contains(r.stderr, "the gateway needs no key") {
		t.Errorf("a gateway: %q", r.stderr)
	}
}
