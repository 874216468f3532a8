// Package repocheck tests the repository itself: its layers, its dependencies, its documents, and
// the files for Prometheus and Grafana against the metrics that exist.
package repocheck

import (
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

const module = "github.com/pyro-cluster/pyro-cluster/"

// A layerRule forbids some dependencies within the project, direct or not, tests aside.  A pattern is a package, or with
// "/..." a package and all below it; "..." alone is every package.
type layerRule struct {
	why                  string
	from, notTo, butOnly string // patterns, separated by spaces; butOnly has the exceptions to notTo
}

const (
	// libraries are the packages that run in users' programs.
	libraries = ". acl/... agents/... core/... events/... failover/... gateway/... metrics/... naming/... replica/... tracing/..."
	// product is all that the program and the libraries are made of.
	product = libraries + " cluster/... cmd/... fsm/... loadtest/... server/... " +
		"internal/base/... internal/cli/... internal/client/... internal/loadtest/... internal/node/..."
)

var layerRules = []layerRule{
	{"the object layer knows nothing above it", "core/...", "...", "core/... internal/base/..."},
	{"the state machine is a pure function", "fsm/...", "...", "fsm/..."},
	{"failover finds members through an interface", "failover/...", "...", "failover/... core/... internal/base/..."},
	{"consensus knows neither Pyro's protocol nor the services", "cluster/...", "...", "cluster/... fsm internal/base/..."},
	{"the name server sees its store through an interface", "naming/...", "...", "naming/... core/... failover fsm internal/base/... internal/client/... internal/testutil/..."},
	{"events need no name server, and see their store through an interface", "events/...", "...", "events/... core/... failover fsm internal/base/... internal/client/... internal/testutil/..."},
	{"a client does not compile its server", ". acl/... agents/... events gateway/... metrics/... naming replica/... tracing/...", "events/broker naming/nameserver", ""},
	{"what is built on the clients knows no consensus", libraries + " loadtest/... internal/loadtest/...", "cluster/...", ""},
	{"only the command line, tests and examples assemble a node", libraries + " loadtest/... internal/loadtest/... internal/node/...", "server/...", ""},
	{"the guest library is compiled into every agent", "agents/agent", "...", ""},
	{"the ledger judges the product, and shares no code with it", "internal/loadtest/ledger", "...", ""},
	{"nothing imports the command line", "...", "cmd/...", ""},
	{"the product does not depend on its examples", "...", "examples/...", ""},

	// The folders of internal/, as in the table of ARCHITECTURE.md.
	{"internal/base has only leaves, though some need Python's values", "internal/base/...", "...", "internal/base/... core/python core/internal/..."},
	{"internal/client lies below the clients that share it", "internal/client/...", "...", "internal/client/... internal/base/... core/... failover"},
	{"no library needs a part of a node", libraries, "internal/node/...", ""},
	{"only the load tester and the command line use internal/loadtest", libraries + " server/... internal/node/...", "internal/loadtest/...", ""},
	{"only the command line uses internal/cli", libraries + " loadtest/... server internal/loadtest/... internal/node/...", "internal/cli/...", ""},
	{"only tests and tools use the suites and the release tools", product, "internal/e2e/... internal/release/...", ""},
	{"only tests use internal/testutil", "cmd/...", "internal/testutil/...", ""},
}

// forbids reports whether the rule forbids an import.  Imports within one pattern of notTo, as from
// one example to another, are its own affair.
func (r layerRule) forbids(from, to string) bool {
	if r.notTo != "..." && matches(r.notTo, from) {
		return false
	}
	return matches(r.from, from) && matches(r.notTo, to) && !matches(r.butOnly, to)
}

func matches(patterns, pkg string) bool {
	return slices.ContainsFunc(strings.Fields(patterns), func(pattern string) bool {
		tree, isTree := strings.CutSuffix(pattern, "...")
		return pkg == pattern || isTree && strings.HasPrefix(pkg+"/", tree)
	})
}

// foreign lists packages of others that must stay out, whoever pulls them in.
var foreign = map[string][]string{
	".":        {"github.com/hashicorp/", "github.com/spf13/", "go.etcd.io/", "google.golang.org/grpc", "go.opentelemetry.io/"},
	"core":     {"github.com/hashicorp/", "github.com/prometheus/", "go.etcd.io/", "google.golang.org/grpc", "go.opentelemetry.io/"},
	"failover": {"github.com/hashicorp/", "github.com/prometheus/", "go.etcd.io/", "google.golang.org/grpc", "go.opentelemetry.io/"},
	"naming":   {"github.com/hashicorp/", "github.com/prometheus/", "go.etcd.io/", "google.golang.org/grpc", "go.opentelemetry.io/"},
	"events":   {"github.com/hashicorp/", "github.com/prometheus/", "go.etcd.io/", "google.golang.org/grpc", "go.opentelemetry.io/"},
	"fsm":      {"github.com/hashicorp/", "github.com/prometheus/", "go.etcd.io/", "google.golang.org/grpc", "go.opentelemetry.io/"},
	"cluster":  {"github.com/prometheus/"},
	"metrics":  {"github.com/hashicorp/", "go.etcd.io/"},
	// Programs choose how spans are exported.
	"tracing": {"github.com/hashicorp/", "github.com/prometheus/", "go.opentelemetry.io/otel/sdk", "go.opentelemetry.io/proto", "google.golang.org/"},
	// A library parses no flags, and registers nothing with http.DefaultServeMux.
	"server": {"github.com/spf13/", "net/http/pprof", "google.golang.org/grpc"},
}

// development lists modules that only the project's own tests and tools need.  They have modules of
// their own, see go.work.
var development = []string{
	"github.com/CycloneDX/",
	"github.com/chromedp/",
	"github.com/google/go-containerregistry",
	"github.com/goreleaser/",
	"github.com/hanwen/",
	"github.com/xuri/",
	"honnef.co/",
	"k8s.io/",
	"sigs.k8s.io/",
}

func list(t *testing.T, args ...string) []string {
	t.Helper()
	return lines(t, "", append([]string{"list"}, args...)...)
}

// lines returns the output of a go command.  With "off" for work it sees the main module as those
// see it who import it.
func lines(t *testing.T, work string, args ...string) []string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "go", args...)
	cmd.Dir = "../.."
	cmd.Env = append(os.Environ(), "GOWORK="+work)
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("go %v: %v\n%s", args, err, &stderr)
	}
	return strings.Split(strings.TrimSpace(string(out)), "\n")
}

// within returns the path of a package within the module, which is "." for the root package.
func within(importPath string) (path string, ours bool) {
	if importPath+"/" == module {
		return ".", true
	}
	return strings.CutPrefix(importPath, module)
}

func TestLayers(t *testing.T) {
	t.Parallel()
	for _, line := range list(t, "-f", `{{.ImportPath}} {{join .Deps " "}}`, "./...") {
		name, imports, _ := strings.Cut(line, " ")
		name, _ = within(name)
		for imported := range strings.FieldsSeq(imports) {
			imported, ours := within(imported)
			for _, rule := range layerRules {
				if ours && rule.forbids(name, imported) {
					t.Errorf("%s depends on %s, but %s", name, imported, rule.why)
				}
			}
		}
	}
}

func TestForeignPackages(t *testing.T) {
	t.Parallel()
	for name, out := range foreign {
		for _, dependency := range list(t, "-deps", "./"+name) {
			if slices.ContainsFunc(out, func(prefix string) bool { return strings.HasPrefix(dependency, prefix) }) {
				t.Errorf("%s depends on %s", name, dependency)
			}
		}
	}
}

// TestModuleGraph keeps what only development needs away from those who import the main module or
// install the program.  They get what its go.mod lists, and not what those modules list (module
// graph pruning, Go modules reference).
func TestModuleGraph(t *testing.T) {
	t.Parallel()
	for _, line := range lines(t, "off", "mod", "graph") {
		who, needed, _ := strings.Cut(line, " ")
		if who+"/" == module && slices.ContainsFunc(development, func(prefix string) bool { return strings.HasPrefix(needed, prefix) }) {
			t.Errorf("%s requires %s", who, needed)
		}
	}
}

// TestWorkspaceVersions: the other modules of go.work may raise the version of a module that the
// main one needs, too.  Then the tests would test another program than the one that people install.
func TestWorkspaceVersions(t *testing.T) {
	t.Parallel()
	versions := func(work string) []string {
		all := lines(t, work, "list", "-deps", "-test", "-f", "{{with .Module}}{{.Path}} {{.Version}}{{end}}", "./...")
		slices.Sort(all)
		return slices.Compact(all)
	}
	alone, together := versions("off"), versions("")
	for _, v := range together {
		if !slices.Contains(alone, v) {
			t.Errorf("go.work makes it %s: require that version in go.mod, too", v)
		}
	}
}
