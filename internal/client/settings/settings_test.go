package settings_test

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/internal/client/settings"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/tier"
)

const contexts = `current: dev
contexts:
  dev: {ns: "d:1", timeout: 3s, secret-file: DIR/dev}
  prod: {ns: ["p:1", "p:2"], secret-file: DIR/prod}
`

// table has variables, and the nodes, timeout and secret that they lead to.  Each secret is the name of its file.
var table = []struct {
	variables  string
	noContexts bool
	want       string
}{
	{"", true, "localhost:9090 10s none"},
	{"", false, "d:1 3s dev"},
	{"PCLUSTER_NS=", false, "d:1 3s dev"},
	{"PCLUSTER_NS=v:1,w:2", false, "v:1,w:2 10s none"},
	{`PCLUSTER_NS="v:1","w:2" PCLUSTER_SECRET_FILE=DIR/own`, false, "v:1,w:2 10s own"},
	{"PCLUSTER_NS=v:1 PCLUSTER_CONTEXT=prod PYRO_NS_HOST=h", false, "v:1 10s none"},
	{"PCLUSTER_CONTEXT=prod PYRO_NS_HOST=h", false, "p:1,p:2 10s prod"},
	{"PCLUSTER_TIMEOUT=5s PCLUSTER_SECRET_FILE=DIR/own", false, "d:1 5s own"},
	{"PYRO_NS_HOST=h", false, "h:9090 10s none"},
	{"PYRO_NS_PORT=17", false, "localhost:17 10s none"},
	{"PCLUSTER_CONTEXT=missing", false, "error"},
	{"PCLUSTER_TIMEOUT=soon", true, "error"},
}

// prepare returns the directory for XDG_CONFIG_HOME, and the variables as NAME=VALUE.
func prepare(t *testing.T, variables string, noContexts bool) (dir string, env []string) {
	t.Helper()
	dir = t.TempDir()
	files := map[string]string{"dev": "dev", "prod": "prod", "own": "own"}
	if !noContexts {
		files["pyro-cluster/contexts.yaml"] = strings.ReplaceAll(contexts, "DIR", dir)
	}
	if err := os.Mkdir(filepath.Join(dir, "pyro-cluster"), 0o700); err != nil {
		t.Fatal(err)
	}
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for variable := range strings.FieldsSeq(variables) {
		env = append(env, strings.ReplaceAll(variable, "DIR", dir))
	}
	return dir, env
}

func describe(nodes, timeout, secretFile string) string {
	if timeout == "0s" {
		timeout = "10s"
	}
	if secretFile == "" {
		secretFile = "none"
	}
	return nodes + " " + timeout + " " + filepath.Base(secretFile)
}

func TestConnection(t *testing.T) {
	t.Parallel()
	for _, row := range table {
		dir, env := prepare(t, row.variables, row.noContexts)
		sources := settings.Sources{Variables: map[string]string{}, Contexts: settings.Store{Dir: filepath.Join(dir, "pyro-cluster")}}
		for _, variable := range env {
			name, value, _ := strings.Cut(variable, "=")
			sources.Variables[name] = value
		}
		got := "error"
		c, err := sources.Connection(nil)
		if err == nil {
			got = describe(strings.Join(c.Nodes, ","), c.Timeout.String(), c.SecretFile)
		}
		if got != row.want {
			t.Errorf("%q: got %q (%v), want %q", row.variables, got, err, row.want)
		}
	}
}

func TestGivenNodesGetNoCredentialsOfAContext(t *testing.T) {
	t.Parallel()
	dir, _ := prepare(t, "", false)
	c, err := settings.Sources{Contexts: settings.Store{Dir: filepath.Join(dir, "pyro-cluster")}}.Connection([]string{"x:1"})
	if got := describe(strings.Join(c.Nodes, ","), c.Timeout.String(), c.SecretFile); err != nil || got != "x:1 10s none" {
		t.Errorf("got %q, %v", got, err)
	}
}

func TestCheckSpelling(t *testing.T) {
	t.Parallel()
	for names, want := range map[string]string{
		"PCLUSTER_TLSCA": "PCLUSTER_TLS_CA", "PCLUSTER_TLS_CA_FILE": "PCLUSTER_TLS_CA", "PCLUSTR_TLS_CA": "PCLUSTER_TLS_CA",
		"pcluster_tls_ca": "PCLUSTER_TLS_CA", "PYRO_CLUSTER_TLS_CA": "PCLUSTER_TLS_CA", "PCLUSTER_TLS_CRT": "PCLUSTER_TLS_CERT",
		"PCLUSTER_SECRET": "PCLUSTER_SECRET_FILE", "PCLUSTER_SECRETS_FILE": "PCLUSTER_SECRET_FILE",

		"PCLUSTER_TLS_CA PCLUSTER_TLS_CA_FILE":                                     "",
		"PCLUSTER_TLS_CERT PCLUSTER_TLS_KEY PCLUSTER_SECRET_FILE":                  "",
		"PCLUSTER_TLS PCLUSTER_TLS_CLIENT_CA PCLUSTER_NODE_CA PCLUSTER_NODE_KEY":   "",
		"PCLUSTER_PORT PCLUSTER_SERVICE_HOST PCLUSTER_PORT_9090_TCP_ADDR":          "",
		"PCLUSTER_TLS_CA_PORT PCLUSTER_TLS_CA_SERVICE_PORT_HTTP CLUSTER_TLS_CERT":  "",
		"PCLUSTER_TLS_CA_SERVICE_HOST PCLUSTER_TLS_CA_PORT_443_TCP PATH PYRO_HOST": "",
	} {
		s := settings.Sources{Variables: map[string]string{}}
		for name := range strings.FieldsSeq(names) {
			s.Variables[name] = "x"
		}
		if err := s.CheckSpelling(); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), "mean "+want+"?") {
			t.Errorf("%s: got %v, want %q", names, err, want)
		}
	}
}

const inPython = `
from pyro_cluster._settings._config import load
c = load()
print(",".join(f"{host}:{port}" for host, port in c.nodes), f"{c.timeout or 10:g}s", c.secret() or "none", end="")
`

func TestCommandLineAndPythonAgree(t *testing.T) {
	tier.Long(t)
	tier.Linux(t, "XDG_CONFIG_HOME")
	t.Parallel()
	program := e2e.Program(t)
	for _, row := range table {
		dir, env := prepare(t, row.variables, row.noContexts)
		output := func(name string, args ...string) string {
			cmd := exec.CommandContext(t.Context(), name, args...)
			cmd.Env = append(env, "XDG_CONFIG_HOME="+dir, "PCLUSTER_PROGRAM="+program, "PYTHONPATH="+e2e.Path("python"))
			out, err := cmd.Output()
			if err != nil {
				return "error"
			}
			return string(out)
		}
		if got := output(e2e.Python(t), "-c", inPython); got != row.want {
			t.Errorf("Python, %q: got %q, want %q", row.variables, got, row.want)
		}
		got := output(program, "config", "show", "--output=json", "ns", "list")
		var shown []struct{ Flag, Value string }
		if json.Unmarshal([]byte(got), &shown) == nil {
			flags := map[string]string{}
			for _, s := range shown {
				flags[s.Flag] = s.Value
			}
			got = describe(flags["ns"], flags["timeout"], flags["secret-file"])
		}
		if got != row.want {
			t.Errorf("config show, %q: got %q, want %q", row.variables, got, row.want)
		}
	}
}
