// Package layout holds the test that keeps the packages in their order.
package layout

import (
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

const module = "github.com/pyro-cluster/pyro-cluster/"

// allowed lists which packages of the project each package may import, tests aside.  Every arrow
// points down: the object layer knows no name server, the name server no raft, and nothing imports
// the command line.
var allowed = map[string][]string{
	"core": {"core/python", "core/expose", "core/once", "core/internal/answers", "core/internal/bounds", "core/internal/buffers", "core/internal/connect", "core/internal/dial", "core/internal/inside", "core/internal/interrupt", "core/internal/outgoing",
		"core/internal/iterator", "core/internal/itemstream", "core/internal/lifetime", "core/internal/methods", "core/internal/msgpack", "core/internal/relay", "core/internal/share", "core/internal/trace", "core/internal/traceback", "core/internal/trust", "core/internal/watchdog", "core/internal/wire", "internal/listener"},
	"core/expose":    {"core/python", "core/internal/buffers", "core/internal/bounds", "core/internal/iterator", "core/internal/msgpack", "core/internal/traceback", "core/internal/wire"},
	"core/python":    {"core/internal/buffers", "core/internal/bounds", "core/internal/msgpack"},
	"core/python/re": {},
	"core/once":      {"core/python"},

	"core/internal/answers":    {"core/internal/wire", "core/python"},
	"core/internal/watchdog":   {},
	"core/internal/buffers":    {},
	"core/internal/interrupt":  {"internal/patience", "core/internal/wire"},
	"core/internal/outgoing":   {"core/internal/trace", "core/internal/wire"},
	"core/internal/share":      {},
	"core/internal/bounds":     {},
	"core/internal/trace":      {"core/internal/wire"},
	"core/internal/connect":    {"core/expose", "core/internal/wire", "core/python"},
	"core/internal/iterator":   {"core/python"},
	"core/internal/methods":    {"core/internal/msgpack", "core/python"},
	"core/internal/msgpack":    {"core/internal/bounds"},
	"core/internal/dial":       {"core/internal/wire", "core/python"},
	"core/internal/inside":     {},
	"core/internal/lifetime":   {"core/internal/wire"},
	"core/internal/itemstream": {"core/python", "core/internal/iterator", "core/internal/traceback"},
	"core/internal/relay":      {"core/internal/buffers", "core/internal/msgpack", "core/internal/wire", "core/python"},
	"core/internal/traceback":  {"core/python"},
	"core/internal/trust":      {"core/internal/wire"},
	"core/internal/mutate":     {},
	"core/internal/wire":       {"core/internal/buffers", "core/internal/bounds", "core/internal/msgpack", "core/python", "internal/socket"},

	"core/pipeline": {"core", "core/expose", "core/internal/buffers", "core/internal/connect", "core/internal/dial", "core/internal/relay", "core/internal/wire", "core/python"},

	"core/certs":     {},
	"core/container": {"core", "core/python"},
	"core/auth":      {"core", "core/python"},
	"fsm":            {},
	"acl":            {"core", "core/auth", "core/python", "events/topic", "naming"},
	"failover":       {"core", "core/expose", "core/once", "core/python", "internal/patience"},
	"naming":         {"core", "core/expose", "core/python", "failover", "fsm", "internal/patience", "core/python/re", "internal/session", "internal/beat"},
	"events":         {"core", "core/expose", "core/python", "events/topic", "failover", "fsm", "internal/patience", "internal/session", "internal/beat"},
	"events/topic":   {"core/python/re"},
	"replica":        {"core", "core/expose", "core/python", "events", "failover", "naming"},
	"agents":         {"acl", "agents/internal/sandbox", "agents/internal/wasm", "core", "core/expose", "core/python", "events", "failover", "naming", "internal/patience"},
	"cluster":        {"cluster/internal/await", "cluster/internal/ballot", "cluster/internal/compact", "cluster/internal/dead", "cluster/internal/dialer", "cluster/internal/durable", "cluster/internal/fields", "cluster/internal/frames", "cluster/internal/journal", "cluster/internal/lessor", "cluster/internal/overlap", "cluster/internal/pipeline", "cluster/internal/pledge", "cluster/internal/raftlog", "cluster/internal/retention", "cluster/internal/rounds", "cluster/internal/seal", "cluster/internal/segments", "cluster/internal/sessions", "cluster/internal/snapfile", "cluster/internal/space", "cluster/internal/stopwatch", "fsm", "internal/flock", "internal/boltcheck", "internal/listener", "internal/patience", "internal/beat", "internal/socket"},
	"tracing":        {"core", "core/python", "failover"},
	"metrics":        {"core", "core/python", "failover"}, // for programs that use the library: no raft comes with it
	"metrics/node":   {"cluster", "events", "fsm", "replica/conductor"},

	"console": {"fsm", "naming", "internal/diagnosis", "internal/beat"}, // it sees the cluster through an interface

	"agents/agent":            {}, // it is compiled into each agent
	"agents/internal/sandbox": {"agents/internal/wasm"},
	"agents/internal/wasm":    {},

	"cluster/backups":            {"cluster", "cluster/internal/retention", "cluster/internal/space", "fsm", "internal/patience"},
	"cluster/internal/await":     {},
	"cluster/internal/ballot":    {},
	"cluster/internal/compact":   {"cluster/internal/journal"},
	"cluster/internal/dead":      {},
	"cluster/internal/dialer":    {},
	"cluster/internal/durable":   {},
	"cluster/internal/fields":    {},
	"cluster/internal/frames":    {"internal/beat"},
	"cluster/internal/journal":   {"cluster/internal/durable"},
	"cluster/internal/lessor":    {"fsm", "internal/beat"},
	"cluster/internal/overlap":   {},
	"cluster/internal/pipeline":  {"internal/beat"},
	"cluster/internal/pledge":    {},
	"cluster/internal/raftlog":   {},
	"cluster/internal/retention": {"fsm", "internal/beat"},
	"cluster/internal/rounds":    {},
	"cluster/internal/seal":      {},
	"cluster/internal/segments":  {"cluster/internal/durable", "fsm", "internal/patience"},
	"cluster/internal/sessions":  {},
	"cluster/internal/snapfile":  {"cluster/internal/durable", "fsm"},
	"cluster/internal/space":     {},
	"cluster/internal/stopwatch": {},

	"loadtest": {"core", "core/expose", "core/python", "failover", "naming", "internal/spawn",
		"loadtest/fault", "loadtest/ledger", "loadtest/link", "loadtest/report", "loadtest/servant", "loadtest/traffic"},
	"loadtest/ledger":            {},
	"loadtest/fault":             {"internal/patience"},
	"internal/diagnosis":         {"naming"},
	"internal/beat":              {},
	"internal/socket":            {},
	"internal/patience":          {},
	"internal/session":           {"core", "core/once", "failover"},
	"loadtest/link":              {},
	"loadtest/traffic":           {"loadtest/ledger"},
	"loadtest/report":            {"loadtest/ledger"},
	"loadtest/servant":           {"core", "core/expose", "core/python", "naming", "internal/flock", "loadtest/ledger"},
	"loadtest/peer":              {"core", "core/expose", "core/python", "events"},
	"loadtest/bench":             {"internal/memory", "internal/spawn", "loadtest/bench/benchpb", "loadtest/peer"},
	"loadtest/bench/topics":      {"events", "internal/spawn"},
	"loadtest/bench/benchpb":     {},
	"replica/conductor":          {"core", "core/expose", "core/pipeline", "core/python", "fsm", "naming", "internal/patience"},
	"gateway":                    {"core", "core/expose", "core/python", "failover", "naming", "core/python/re"},
	"cmd/pyro-cluster/gateway":   {"acl", "core", "core/auth", "gateway", "naming"},
	"cmd/pyro-cluster/agents":    {"acl", "agents", "core", "core/expose", "events", "failover", "naming"},
	"cmd/pyro-cluster/contracts": {"core"},
	"cmd/pyro-cluster/topics":    {"events"},
	"internal/memory":            {"internal/beat"},
	"cmd/pyro-cluster/exports":   {"cluster/backups", "core/python", "internal/pyrodb", "naming"},
	"cmd/pyro-cluster/manual":    {},
	"cmd/pyro-cluster/notify":    {},
	"cmd/pyro-cluster/outlet":    {},
	"cmd/pyro-cluster/settings":  {},
	"cmd/pyro-cluster/traces":    {"core", "core/python", "naming", "tracing"},
	"cmd/pyro-cluster/audit":     {"acl", "fsm"},
	"cmd/pyro-cluster/page":      {"acl", "cluster", "console", "core", "core/expose", "core/python", "events", "metrics/node", "replica/conductor"},
	"cmd/pyro-cluster/web":       {"acl", "core/auth"},
	"cmd/pyro-cluster/support":   {"core", "core/expose", "core/python", "events", "internal/diagnosis", "naming"},
	"cmd/pyro-cluster/top":       {"internal/diagnosis", "naming"},
	"cmd/pyro-cluster/rights":    {"acl", "core/python", "naming"},
	"cmd/pyro-cluster/replicate": {"core", "core/expose", "core/python", "failover", "replica/conductor"},
	"cmd/pyro-cluster/tls":       {"internal/authority"},
	"cmd/pyro-cluster": {
		"acl",
		"agents",
		"cluster",
		"cluster/backups",
		"cmd/pyro-cluster/agents",
		"cmd/pyro-cluster/audit",
		"cmd/pyro-cluster/contracts",
		"cmd/pyro-cluster/exports",
		"cmd/pyro-cluster/gateway",
		"cmd/pyro-cluster/manual",
		"cmd/pyro-cluster/notify",
		"cmd/pyro-cluster/outlet",
		"cmd/pyro-cluster/page",
		"cmd/pyro-cluster/replicate",
		"cmd/pyro-cluster/rights",
		"cmd/pyro-cluster/settings",
		"cmd/pyro-cluster/tls",
		"cmd/pyro-cluster/support",
		"cmd/pyro-cluster/top",
		"cmd/pyro-cluster/topics",
		"cmd/pyro-cluster/traces",
		"cmd/pyro-cluster/web",
		"console",
		"core",
		"core/auth",
		"core/certs",
		"core/expose",
		"core/python",
		"events",
		"failover",
		"fsm",
		"gateway",
		"internal/diagnosis",
		"internal/gen",
		"internal/listener",
		"internal/memory",
		"internal/pyrodb",
		"internal/spawn",
		"loadtest",
		"loadtest/fault",
		"loadtest/report",
		"loadtest/servant",
		"metrics",
		"metrics/node",
		"naming",
		"replica/conductor",
	},
	"deploy/k8s":                  {}, // tests
	"deploy/k8s/story":            {}, // it sees the product from outside, by kubectl and the command line
	"examples/calculator":         {"core", "core/expose", "core/python"},
	"examples/calculator/server":  {"core", "core/expose", "core/python", "examples/calculator"},
	"examples/calculator/client":  {"core", "core/python", "examples/calculator"},
	"examples/demo":               {"core", "core/expose", "core/python", "examples/internal/stage", "failover", "naming"},
	"examples/internal/stage":     {"internal/spawn", "naming"},
	"examples/laboratory/records": {"core/expose", "core/python", "events", "naming"},
	"examples/laboratory/story":   {"examples/internal/stage", "failover", "internal/spawn"},
	"examples/images":             {"naming"},
	"examples/images/manager":     {"core", "core/expose", "core/python", "examples/images", "failover", "naming"},
	"examples/images/machine":     {"core", "core/expose", "core/python", "examples/images", "naming"},
	"examples/images/story":       {"examples/images", "examples/internal/stage", "naming"},
	"examples/greeter/server":     {"core", "core/expose", "core/python", "naming"},
	"examples/greeter/client":     {"failover", "naming"},
	"examples/bank/server":        {"core/expose", "core/python", "naming", "replica"},
	"examples/bank/client":        {"core/python", "failover", "naming"},
	"examples/agents/collector":   {"agents/agent"},
	"examples/agents/stock":       {"core/expose", "core/python", "naming"},
	"examples/chat":               {"events"},
	"examples/locks":              {"naming"},
	"examples/spreadsheet":        {"core/expose", "core/python"},

	"examples/sun":          {"events", "naming"},
	"examples/sun/camera":   {"events", "examples/sun"},
	"examples/sun/darkroom": {"events", "examples/sun"},
	"examples/sun/site":     {"examples/sun", "events"},
	"examples/sun/story":    {"examples/internal/stage", "examples/sun", "internal/spawn"},

	"examples/tradingfloor":        {},
	"examples/tradingfloor/book":   {"core/expose", "core/python", "naming", "replica"},
	"examples/tradingfloor/credit": {"core/expose", "core/python", "events", "examples/tradingfloor", "failover", "naming"},
	"examples/tradingfloor/market": {"events", "examples/tradingfloor", "naming"},
	"examples/tradingfloor/story":  {"examples/internal/stage", "failover", "internal/spawn", "naming"},

	"examples/spreadsheet/server":   {"core/python", "examples/spreadsheet", "naming"},
	"examples/spreadsheet/workbook": {},

	"examples/pyro5/attributes":    {"core", "core/expose", "core/python"},
	"examples/pyro5/banks":         {"core", "core/expose", "core/python", "naming"},
	"examples/pyro5/batchedcalls":  {"core", "core/expose", "core/python"},
	"examples/pyro5/blob-dispatch": {"core", "core/python", "naming"},
	"examples/pyro5/callback":      {"core", "core/expose", "core/python", "naming"},
	"examples/pyro5/callcontext":   {"core", "core/expose", "core/python"},
	"examples/pyro5/exceptions":    {"core", "core/expose", "core/python", "naming"},
	"examples/pyro5/instancemode":  {"core", "core/expose", "core/python", "naming"},
	"examples/pyro5/streaming":     {"core", "core/expose", "core/python"},
}

// foreign lists packages of others that must stay out, whoever pulls them in.
var foreign = map[string][]string{
	"core":     {"github.com/hashicorp/", "github.com/prometheus/", "go.etcd.io/", "google.golang.org/grpc", "go.opentelemetry.io/"},
	"failover": {"github.com/hashicorp/", "github.com/prometheus/", "go.etcd.io/", "google.golang.org/grpc", "go.opentelemetry.io/"},
	"naming":   {"github.com/hashicorp/", "github.com/prometheus/", "go.etcd.io/", "google.golang.org/grpc", "go.opentelemetry.io/"},
	"events":   {"github.com/hashicorp/", "github.com/prometheus/", "go.etcd.io/", "google.golang.org/grpc", "go.opentelemetry.io/"},
	"fsm":      {"github.com/hashicorp/", "github.com/prometheus/", "go.etcd.io/", "google.golang.org/grpc", "go.opentelemetry.io/"},
	"cluster":  {"github.com/prometheus/"},
	"metrics":  {"github.com/hashicorp/", "go.etcd.io/"},
	// Programs choose how spans are exported, and ours does it without gRPC, which has 7 MB.
	"tracing":          {"github.com/hashicorp/", "github.com/prometheus/", "go.opentelemetry.io/otel/sdk", "go.opentelemetry.io/proto", "google.golang.org/"},
	"cmd/pyro-cluster": {"google.golang.org/grpc"},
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
	"google.golang.org/genproto",
	"google.golang.org/grpc",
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

func TestImports(t *testing.T) {
	t.Parallel()
	for _, line := range list(t, "-f", `{{.ImportPath}} {{join .Imports " "}}`, "work") {
		name, imports, _ := strings.Cut(line, " ")
		name = strings.TrimPrefix(name, module)
		may, known := allowed[name]
		if !known && strings.HasPrefix(name, "internal/") {
			continue // tests of the whole
		}
		if !known {
			t.Errorf("package %s is not in the list of who may import whom", name)
		}
		for _, imported := range strings.Fields(imports) {
			ours, is := strings.CutPrefix(imported, module)
			if is && !slices.Contains(may, ours) {
				t.Errorf("%s imports %s; it may import %v", name, ours, may)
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
