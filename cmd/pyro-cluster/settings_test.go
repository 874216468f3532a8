package main

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
)

// TestSettings: the command line counts more than variables, these more than a file, that more than
// a context, and that more than the default.  "config show --origin" tells which it was.
func TestSettings(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	file := filepath.Join(dir, "node.yaml")
	writeFile(t, file, "# a node\ndata-dir: /var/lib/x\nport: 7000\njoin: [n1:1, 'n2:2']\ninsecure: true\nlog-level: debug\n")
	home := filepath.Join(dir, "home")
	writeFile(t, filepath.Join(home, "contexts.yaml"), "current: prod\ncontexts:\n  prod: {ns: 'p1:1,p2:2', tls-ca: /ca.pem}\n  dev: {ns: 'd:1', timeout: 3s}\n")

	type variables map[string]string
	for _, c := range []struct {
		name string
		vars variables
		args string
		want string // lines of FLAG VALUE FROM, blanks reduced to one
	}{
		{"nothing is set", nil, "ns list --context dev", "ns d:1 context dev"},
		{"the current context", nil, "ns list", "ns p1:1,p2:2 context prod; tls-ca /ca.pem context prod"},
		{"a typed flag", nil, "ns list --ns x:1 --timeout 1s", "ns x:1 command line; timeout 1s command line"},
		{"nodes from elsewhere have no context", variables{"PCLUSTER_NS": "v:1"}, "cluster leader", "ns v:1 PCLUSTER_NS"},
		{"a flag beats a variable", variables{"PCLUSTER_NS": "v:1"}, "cluster leader --ns x:1", "ns x:1 command line"},
		{"a variable beats a context", variables{"PCLUSTER_TIMEOUT": "7s"}, "cluster leader", "ns p1:1,p2:2 context prod; timeout 7s PCLUSTER_TIMEOUT; tls-ca /ca.pem context prod"},
		{"a typed context is the whole connection", variables{"PCLUSTER_NS": "v:1", "PCLUSTER_SECRET_FILE": "s", "PYRO_NS_HOST": "h"}, "cluster leader --context dev",
			"context dev command line; ns d:1 context dev; timeout 3s context dev"},
		{"a context by variable", variables{"PCLUSTER_CONTEXT": "dev", "PYRO_NS_HOST": "h"}, "cluster leader", "context dev PCLUSTER_CONTEXT; ns d:1 context dev; timeout 3s context dev"},
		{"an empty variable is none", variables{"PCLUSTER_NS": "", "PYRO_NS_HOST": ""}, "cluster leader --context dev", "context dev command line; ns d:1 context dev; timeout 3s context dev"},
		{"Pyro's host", variables{"PYRO_NS_HOST": "::1"}, "cluster leader", "ns [::1]:9090 PYRO_NS_HOST"},
		{"Pyro's host and port", variables{"PYRO_NS_HOST": "h", "PYRO_NS_PORT": "5"}, "cluster leader", "ns h:5 PYRO_NS_HOST"},
		{"Pyro's port", variables{"PYRO_NS_PORT": "5"}, "cluster leader", "ns localhost:5 PYRO_NS_PORT"},
		{"ours beats Pyro's", variables{"PYRO_NS_HOST": "h", "PCLUSTER_NS": "v:1,w:2"}, "cluster leader", "ns v:1,w:2 PCLUSTER_NS"},
		{"a command's own flags", variables{"PCLUSTER_CALL_SERIALIZER": "json", "PCLUSTER_SERIALIZER": "marshal"}, "call --ns x:1", "ns x:1 command line; serializer json PCLUSTER_CALL_SERIALIZER"},
		{"one variable admits a contract", variables{"PCLUSTER_NEW_CONTRACT": "yes"}, "ns join --ns x:1", "new-contract true PCLUSTER_NEW_CONTRACT; ns x:1 command line"},
		{"the command's own comes first", variables{"PCLUSTER_NEW_CONTRACT": "1", "PCLUSTER_SIDECAR_NEW_CONTRACT": "0"}, "sidecar --ns x:1",
			"new-contract false PCLUSTER_SIDECAR_NEW_CONTRACT; ns x:1 command line"},
		{"a node takes no context", variables{"PCLUSTER_DATA_DIR": "/d", "PCLUSTER_NS": "x", "PYRO_NS_PORT": "17"}, "server",
			"data-dir /d PCLUSTER_DATA_DIR; http-port 20 --port; port 17 PYRO_NS_PORT; raft-port 19 --port; udp-port 0 --host"},
		{"a file for a node", variables{"PCLUSTER_PORT": "8000"}, "server --config FILE --log-level warn",
			"config FILE command line; data-dir /var/lib/x FILE:2; http-port 8003 --port; insecure true FILE:5; join n1:1,n2:2 FILE:4; log-level warn command line; " +
				"port 8000 PCLUSTER_PORT; raft-port 8002 --port; udp-port 0 --host"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			args := append([]string{"config", "show", "--origin"}, strings.Fields(strings.ReplaceAll(c.args, "FILE", file))...)
			r := cliIn(t, env.Machine{Variables: c.vars, ConfigDir: home}, "", args...)
			var got []string
			for line := range strings.Lines(r.stdout) {
				if line = strings.Join(strings.Fields(line), " "); !strings.HasSuffix(line, " default") && line != "FLAG VALUE FROM" {
					got = append(got, strings.ReplaceAll(line, file, "FILE"))
				}
			}
			want := strings.Split(c.want, "; ")
			if c.name == "nothing is set" {
				want = []string{"context dev command line", "ns d:1 context dev", "timeout 3s context dev"}
			}
			if r.code != env.ExitOK || !slices.Equal(got, want) {
				t.Errorf("exit %d, stderr %q\n got %q\nwant %q", r.code, r.stderr, got, want)
			}
		})
	}
}

// TestBadSettings: a mistake is named with its place, and what is most like it.
func TestBadSettings(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	home := filepath.Join(dir, "home")
	writeFile(t, filepath.Join(home, "contexts.yaml"), "contexts:\n  prod: {ns: 'p1:1'}\n")
	damaged := filepath.Join(dir, "damaged")
	writeFile(t, filepath.Join(damaged, "contexts.yaml"), "contexts:\n  prod: {ns: 'p1:1', tlsca: x}\n")
	for i, c := range []struct {
		file string // content
		vars map[string]string
		home string
		args string
		code int
		want string
	}{
		{"datadir: x", nil, home, "server", 2, `server: FILE:1: unknown key "datadir": did you mean "data-dir"?`},
		{"\nlisten: x", nil, home, "server", 2, `server: FILE:2: unknown key "listen": see "pyro-cluster server --help"`},
		{"ns: x", nil, home, "server", 2, `server: FILE:1: unknown key "ns": see "pyro-cluster server --help"`},
		{"port: x", nil, home, "server", 2, `server: FILE:1: port is "x": want a whole number without separators, such as 1000: correct it`},
		{"port: 1\nport: 2", nil, home, "server", 2, `server: FILE:2: port is there twice: correct it`},
		{"port: [1, 2]", nil, home, "server", 2, `server: FILE:1: port has no plain value: write KEY: VALUE; only flags that take several values take a list`},
		{"join:", nil, home, "server", 2, `server: FILE:1: join has no plain value: write KEY: VALUE; only flags that take several values take a list`},
		{"x", nil, home, "server", 2, `server: FILE:1: want lines of KEY: VALUE: correct it`},
		{"a: b: c", nil, home, "server", 2, `server: --config: FILE: mapping values are not allowed in this context: name a YAML file with the names of flags as keys`},
		{"port: 1\n---\nport: 2\n", nil, home, "server", 2, `server: --config: FILE has more than one document: name a YAML file with the names of flags as keys`},
		{"# empty", nil, home, "server", 2, `server: no --data-dir: name a directory of this node's own for its log`},
		{"", map[string]string{"PCLUSTER_TIMEOUT": "soon"}, home, "ns list", 2, `ns list: PCLUSTER_TIMEOUT is "soon": want a duration such as 500ms, 1.5s, 5m, 12h, 1d12h or 2w: correct it`},
		{"", map[string]string{"PYRO_NS_PORT": "tcp://10.0.0.1:9090"}, home, "ns list", 2, `ns list: PYRO_NS_PORT is "tcp://10.0.0.1:9090": give a port from 1 to 65535, or unset it`},
		{"", map[string]string{"PCLUSTER_NS_LIST_PREFIX": "a"}, home, "ns list --regex b", 2, `ns list: PCLUSTER_NS_LIST_PREFIX and --regex exclude each other: give one of them`},
		{"", map[string]string{"PCLUSTER_NEW_CONTRACT": "perhaps"}, home, "ns join", 2, `ns join: PCLUSTER_NEW_CONTRACT is "perhaps": want true or false (or yes, no, on, off): correct it`},
		{"", nil, home, "ns list --context prd", 4, `ns list: there is no context prd: did you mean "prod"?`},
		{"", nil, home, "ns list --context prod --ns x:1", 2, `ns list: --context and --ns exclude each other: give one of them`},
		{"", nil, home, "server --context prod", 2, `server: --context means nothing here: see "pyro-cluster server --help"`},
		{"", nil, damaged, "ns list", 6, `ns list: ` + damaged + `/contexts.yaml:2: context prod: unknown key "tlsca": did you mean "tls-ca"?`},
	} {
		file := filepath.Join(dir, fmt.Sprint(i))
		args := strings.Fields(c.args)
		if c.file != "" {
			writeFile(t, file, c.file)
			args = append(args, "--config", file)
		}
		r := cliIn(t, env.Machine{Variables: c.vars, ConfigDir: c.home}, "", args...)
		got := strings.ReplaceAll(strings.TrimPrefix(r.stderr, "pyro-cluster: "), file, "FILE")
		if r.code != c.code || got != c.want+"\n" {
			t.Errorf("%s, file %q, %v: exit %d, want %d\n got %s\nwant %s", c.args, c.file, c.vars, r.code, c.code, got, c.want)
		}
	}
	r := cliIn(t, env.Machine{Variables: map[string]string{"PCLUSTER_N": "x", "PCLUSTER_DATADIR": "x", "PCLUSTER_XYZZY": "", "PCLUSTER_SERVE_ACL": "1", "PCLUSTER_NEW_CONTRACT": "1",
		"PCLUSTER_PROGRAM": "x", "PCLUSTER_ACCEPT_LOSS": "x"}}, "", "config", "show", "version")
	if want := "PCLUSTER_DATADIR sets nothing: did you mean \"DATA_DIR\"?\nPCLUSTER_N sets nothing: did you mean \"NS\"?\n" +
		"PCLUSTER_XYZZY sets nothing: there is no such flag\n"; r.stderr != want {
		t.Errorf("unknown variables: got %q, want %q", r.stderr, want)
	}
}

// TestNodeOfThisMachine: a server that is not told its data directory has the settings that the
// packages install, and "config" looks at them.
func TestNodeOfThisMachine(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile("../../deploy/linux/config.yaml")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	writeFile(t, filepath.Join(dir, "installed.yaml"), string(text))
	writeFile(t, filepath.Join(dir, "wrong.yaml"), "data-dir: x\nexpect: 3\n")
	// All settings that the file only suggests, apart from certificates, which are not there.
	suggested := regexp.MustCompile(`(?m)^#([a-z-]+: )`).ReplaceAllString(string(text), "$1")
	writeFile(t, filepath.Join(dir, "suggested.yaml"), regexp.MustCompile(`(?m)^(node|tls)-.*\n`).ReplaceAllString(suggested, ""))
	writeFile(t, filepath.Join(dir, "all.yaml"), suggested)
	for _, row := range []struct {
		file, args   string // this machine's node file, and the command line, where DIR stands for dir
		code         int
		want, stderr string // a line of the output, and all of the errors
	}{
		{"installed.yaml", "config show --origin", 0, "data-dir /var/lib/pyro-cluster/node DIR/installed.yaml:12", ""},
		{"installed.yaml", "config show --origin", 0, "config DIR/installed.yaml this machine", ""},
		{"installed.yaml", "config show", 0, "host localhost", ""},
		{"installed.yaml", "config show --origin --port 7000 -o json", 0, `"from": "command line"`, ""},
		{"installed.yaml", "config show --origin server --data-dir d", 0, "config - default", ""},
		{"missing.yaml", "config show --origin", 0, "config - default", ""},
		{"all.yaml", "config show", 0, "join n1.example.org:9092,n2.example.org:9092,n3.example.org:9092", ""},
		{"installed.yaml", "config check", 0, "a node can start with these settings", ""},
		{"installed.yaml", "config check DIR/suggested.yaml", 0, "a node can start with these settings", ""},
		{"wrong.yaml", "config check", 2, "", "pyro-cluster: config check: --expect 3 without --join: name the nodes that form the cluster with --join\n"},
		{"missing.yaml", "config check", 2, "", "pyro-cluster: config check: stat " + dir + "/missing.yaml: no such file or directory: name the file to check\n"},
		{"", "contract --help", 0, "pyro-cluster contract COMMAND", ""},
		{"", "contract dif a b", 2, "", "pyro-cluster: contract: unknown command \"dif\": did you mean \"diff\"?\n"},
		{"missing.yaml", "config chekc", 2, "", "pyro-cluster: config: unknown command \"chekc\": did you mean \"check\"?\n"},
		{"missing.yaml", "config show node.yaml", 2, "", "pyro-cluster: config show: unknown command \"node.yaml\": for the settings in a file, give \"server --config FILE\"\n"},
		{"missing.yaml", "config check a b", 2, "", "pyro-cluster: config check: got 2 arguments, want one FILE or none: check one file at a time\n"},
		{"missing.yaml", "config show serve", 2, "", "pyro-cluster: config show: unknown command \"serve\": did you mean \"server\"?\n"},
		{"missing.yaml", "config show --help", 0, "pyro-cluster config show [--origin] [COMMAND] [FLAGS]", ""},
	} {
		r := cliIn(t, env.Machine{NodeFile: filepath.Join(dir, row.file)}, "", strings.Fields(strings.ReplaceAll(row.args, "DIR", dir))...)
		var lines []string
		for line := range strings.Lines(strings.ReplaceAll(r.stdout, dir, "DIR")) {
			lines = append(lines, strings.TrimSuffix(strings.Join(strings.Fields(line), " "), ","))
		}
		if r.code != row.code || r.stderr != row.stderr || row.want != "" && !slices.Contains(lines, row.want) {
			t.Errorf("%s, %s: exit %d, want %d\nstderr %q, want %q\nstdout %q, want %q in it", row.file, row.args, r.code, row.code, r.stderr, row.stderr, lines, row.want)
		}
	}
}

// TestManual: each command has a page, with its flags and the variables for them.
func TestManual(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "man1")
	must(t, "man", dir)
	for page, want := range map[string]string{
		"pyro-cluster":                `\fBpyro\-cluster\-server\fR(1)`,
		"pyro-cluster-server":         "\\fB\\-\\-data\\-dir\\fR \\fIdirectory\\fR\n",
		"pyro-cluster-ns-list":        "Variable: PCLUSTER_NS.",
		"pyro-cluster-config-show":    ".SH EXAMPLES\n.PP\n.nf\n.RS 2\npyro\\-cluster config show \\-\\-origin\n",
		"pyro-cluster-cluster-status": ".SH SEE ALSO\n\\fBpyro\\-cluster\\-cluster\\fR(1)\n",
	} {
		text, err := os.ReadFile(filepath.Join(dir, page+".1"))
		if err != nil || !strings.Contains(string(text), want) {
			t.Errorf("%s: got %v and %q, want %q in it", page, err, text, want)
		}
	}
}

// TestContexts is a session of somebody who has two clusters.
func TestContexts(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	machine := env.Machine{Variables: map[string]string{"PYRO_NS_HOST": "elsewhere"}, ConfigDir: filepath.Join(dir, "config", "pyro-cluster")}
	secret := filepath.Join(dir, "secret")
	writeFile(t, secret, "tiger\n")
	here, err := os.Getwd()
	if err != nil {
		t.Fatal(err)
	}
	relative, err := filepath.Rel(here, secret)
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range []struct {
		args           string
		code           int
		stdout, stderr string
	}{
		{"context list", 0, "CURRENT  NAME  NODES  SECURITY\n", ""},
		{"context show", 4, "", "pyro-cluster: context show: there is no current context: see \"pyro-cluster context list\"\n"},
		{"context add dev", 2, "", "pyro-cluster: context add: no --ns: name the nodes of the cluster\n"},
		{"context add dev --ns localhost:port", 2, "", "pyro-cluster: context add: node \"localhost:port\": PyroError: invalid port in uri, port=port: name the nodes as host:port,host:port\n"},
		{"context add dev --ns localhost:1", 0, "added dev\nmake it the current one with \"pyro-cluster context use dev\"\n", ""},
		{"context add dev --ns localhost:2", 1, "", "pyro-cluster: context add: there is a context dev already: replace it with --force\n"},
		{"context add prod --ns n1:1,n2:1 --secret-file " + relative + " --use", 0, "added prod\n", "PYRO_NS_HOST is set (elsewhere) and counts more than the current context\n"},
		{"context list", 0, "CURRENT  NAME  NODES        SECURITY\n-        dev   localhost:1  -\n*        prod  n1:1,n2:1    secret\n", ""},
		{"context show", 0, "--ns           n1:1,n2:1\n--secret-file  " + secret + "\n", ""},
		{"context use devel", 4, "", "pyro-cluster: context use: there is no context devel: did you mean \"dev\"?\n"},
		{"context use dev -o json", 0, "{\n  \"using\": \"dev\"\n}\n", "PYRO_NS_HOST is set (elsewhere) and counts more than the current context\n"},
		{"context remove dev", 0, "removed dev\n", ""},
		{"context remove dev", 4, "", "pyro-cluster: context remove: there is no context dev: see \"pyro-cluster context list\"\n"},
		{"context use prod", 0, "using prod\n", "PYRO_NS_HOST is set (elsewhere) and counts more than the current context\n"},
		{"context use --none", 0, "using no context\n", ""},
		{"context list", 0, "CURRENT  NAME  NODES      SECURITY\n-        prod  n1:1,n2:1  secret\n", ""},
		{"__complete context use p", 0, "prod\n:4\n", "Completion ended with directive: ShellCompDirectiveNoFileComp\n"},
		{"__complete ns list --context=", 0, "prod\n:4\n", "Completion ended with directive: ShellCompDirectiveNoFileComp\n"},
	} {
		if r := cliIn(t, machine, "", strings.Fields(s.args)...); r.code != s.code || r.stdout != s.stdout || r.stderr != s.stderr {
			t.Errorf("%s: exit %d, want %d\nstdout %q\n  want %q\nstderr %q\n  want %q", s.args, r.code, s.code, r.stdout, s.stdout, r.stderr, s.stderr)
		}
	}
	info, err := os.Stat(filepath.Join(machine.ConfigDir, "contexts.yaml"))
	if err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the file: got %v, %v, want mode 0600", info, err)
	}
	if text, err := os.ReadFile(filepath.Join(machine.ConfigDir, "contexts.yaml")); err != nil || strings.Contains(string(text), "tiger") {
		t.Errorf("the file: got %q, %v, want no secret in it", text, err)
	}
}

// TestVariables: no variable means two things.
func TestVariables(t *testing.T) {
	t.Parallel()
	root := newRoot(newEnv(env.Machine{}))
	seen := map[string]bool{}
	for _, name := range variables(root) {
		if seen[name] {
			t.Errorf("%s means two things", name)
		}
		seen[name] = true
	}
}

// TestSections: the groups of flags and commands in the help name what there is.
func TestSections(t *testing.T) {
	t.Parallel()
	root := newRoot(newEnv(env.Machine{}))
	for path, sections := range flagSections {
		cmd, _, err := root.Find(strings.Fields(path))
		if err != nil {
			t.Fatal(err)
		}
		cmd.InheritedFlags() // merges them
		if all := flagsOf(cmd); len(all) > len(sections) {
			t.Errorf("%s: --%s is in no section", path, all[len(all)-1].flags[0].Name)
		}
		for _, s := range sections {
			for _, name := range s.names {
				if cmd.Flag(name) == nil {
					t.Errorf("%s, %s: there is no --%s", path, s.title, name)
				}
			}
		}
	}
}
