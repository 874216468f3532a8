//go:build api

package api

import (
	"encoding/json"
	"flag"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
)

var (
	update = flag.Bool("update", false, "rewrite testdata/next.txt")
	record = flag.String("record", "", "write the list of the release with this `commit`")
)

// An inventory has a line for each thing that programs can rely on.  The first word is its kind.
type inventory map[string]bool

func (v inventory) add(format string, args ...any) { v[fmt.Sprintf(format, args...)] = true }

// without returns the lines that are not in other, sorted.
func (v inventory) without(other inventory) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(v)), func(line string) bool { return other[line] })
}

// listed returns the lines of lists in testdata.
func listed(t *testing.T, names ...string) inventory {
	t.Helper()
	v := inventory{}
	for _, name := range names {
		for _, line := range lines(read(t, listPath(name))) {
			v[line] = true
		}
	}
	return v
}

func listPath(name string) string { return filepath.Join("testdata", name+".txt") }

// TestInventory: the program has all that the releases had, and what it adds is recorded.
func TestInventory(t *testing.T) {
	if *record != "" {
		i := slices.Index(releases, *record)
		if i < 0 {
			t.Fatalf("%s is not among the releases %v", *record, releases)
		}
		added := takeInventory(t, checkOut(t, *record), *record, 3).without(listed(t, releases[:i]...))
		write(t, listPath(*record), "# What release "+*record+" added.  No line may be removed.\n"+strings.Join(added, "\n")+"\n")
		return
	}
	rounds := 1
	if *update {
		rounds = 3
	}
	today, except := takeInventory(t, e2e.Path("."), "", rounds), listed(t, "except")
	for _, commit := range releases {
		for _, line := range listed(t, commit).without(today) {
			if !except[commit+" "+line] {
				t.Errorf("release %s had this, and it is gone: %s", commit, line)
			}
		}
	}
	if *update {
		added := today.without(listed(t, releases...))
		write(t, listPath("next"), "# What is not released yet.  \"make api-update\" rewrites this file.\n"+strings.Join(append(added, ""), "\n"))
		return
	}
	for _, line := range listed(t, "next").without(today) {
		t.Errorf("gone before its release; if that is meant, run make api-update: %s", line)
	}
	for _, line := range today.without(listed(t, append(slices.Clone(releases), "next")...)) {
		if !strings.HasPrefix(line, "output ") { // some keys are printed only now and then
			t.Errorf("new; run make api-update to record it: %s", line)
		}
	}
}

// TestListsOnlyGrow: no commit, and no uncommitted change, removes a line from the list of a release.
func TestListsOnlyGrow(t *testing.T) {
	needHistory(t)
	for _, commit := range releases {
		now := listed(t, commit)
		for _, line := range lines(run(t, ".", "git", "log", "--patch", "--no-color", "--format=", "--", listPath(commit))) {
			if added, ok := strings.CutPrefix(line, "+"); ok && added != "" && added[0] != '+' && added[0] != '#' && !now[added] {
				t.Errorf("%s has lost a line: %s", listPath(commit), added)
			}
		}
	}
}

// takeInventory examines the module in dir, which is that of a release unless commit is empty.  Of
// the running program it keeps what shows in each of some rounds, and so does not depend on timing.
func takeInventory(t *testing.T, dir, commit string, rounds int) inventory {
	t.Helper()
	program := buildWithInventory(t, dir, commit)
	v := inventory{}
	for _, line := range lines(run(t, dir, program, "print-inventory")) {
		v[line] = true
	}
	v.addMetrics(read(t, filepath.Join(dir, "docs", "metrics.md")))
	routes := v.addSource(t, dir)
	if commit == "" { // a route counts however the source spells it
		for line := range listed(t, releases...) {
			if route, ok := strings.CutPrefix(line, "route "); ok {
				routes = append(routes, route)
			}
		}
	}
	seen := useProgram(t, program, v, routes)
	for range rounds - 1 {
		again := useProgram(t, program, v, routes)
		maps.DeleteFunc(seen, func(line string, _ bool) bool { return !again[line] })
	}
	maps.Copy(v, seen)
	return v
}

// buildWithInventory builds the program with one more file, which prints its commands, flags and
// variables, hidden ones included.
func buildWithInventory(t *testing.T, dir, commit string) string {
	t.Helper()
	source := read(t, "testdata/print_inventory.go")
	if commit == firstRelease { // which took no flags from variables
		source = strings.NewReplacer("newRoot(environment{})", "newRoot()", "settable(cmd, f.Name)", "false", "variable(cmd, f.Name)", `""`).Replace(source)
	}
	temp := t.TempDir()
	file, program := filepath.Join(temp, "print_inventory.go"), filepath.Join(temp, "pyro-cluster.exe")
	write(t, file, source)
	dir, err := filepath.EvalSymlinks(dir)
	check(t, err)
	overlay, err := json.Marshal(map[string]any{"Replace": map[string]string{filepath.Join(dir, "cmd", "pyro-cluster", "zz_inventory.go"): file}})
	check(t, err)
	write(t, filepath.Join(temp, "overlay.json"), string(overlay))
	run(t, dir, "go", "build", "-ldflags", "-w", "-overlay", filepath.Join(temp, "overlay.json"), "-o", program, "./cmd/pyro-cluster")
	return program
}

var (
	metricRow   = regexp.MustCompile("(?m)^\\| `(pyro_\\w+)` \\| (counter|gauge|histogram|summary) \\|([^|]*)\\|")
	metricLabel = regexp.MustCompile("`(\\w+)`")
)

// addMetrics reads the table of docs/metrics.md, which a test of internal/repocheck keeps equal to
// the code.  A scrape would lack the metrics that have no samples yet.
func (v inventory) addMetrics(doc string) {
	for _, row := range metricRow.FindAllStringSubmatch(doc, -1) {
		v.add("metric %s %s", row[1], row[2])
		for _, label := range metricLabel.FindAllStringSubmatch(row[3], -1) {
			v.add("metric %s{%s}", row[1], label[1])
		}
	}
}

var (
	variableName = regexp.MustCompile(`^((PCLUSTER|PYRO|OTEL)_[A-Z_]*[A-Z]|NOTIFY_SOCKET)=?$`)
	routePattern = regexp.MustCompile(`^(GET|POST|PUT|PATCH|DELETE) /\S*$`)
	tagKey       = regexp.MustCompile(`\b(json|yaml|pyro):"(\w[^",]*)`)
	exitConstant = regexp.MustCompile(`^exit[A-Z]`)
)

// addSource reads the program's source for what a short run does not show: variables that it reads
// or sets, keys in struct tags, and exit codes.  It returns the patterns that look like routes.
func (v inventory) addSource(t *testing.T, dir string) (routes []string) {
	t.Helper()
	// Files for other systems count too, so that the inventory is the same everywhere.
	const files = `{{if and .Module .Module.Main}}{{range .GoFiles}}{{$.Dir}}/{{.}}{{"\n"}}{{end}}{{range .IgnoredGoFiles}}{{$.Dir}}/{{.}}{{"\n"}}{{end}}{{end}}`
	for _, path := range lines(run(t, dir, "go", "list", "-deps", "-f", files, "./cmd/pyro-cluster")) {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		check(t, err)
		for node := range ast.Preorder(file) {
			switch node := node.(type) {
			case *ast.BasicLit:
				text, _ := strconv.Unquote(node.Value) // a number gives ""
				if m := variableName.FindStringSubmatch(text); m != nil {
					v.add("variable %s", m[1])
				}
				if routePattern.MatchString(text) {
					routes = append(routes, text)
				}
			case *ast.Field:
				if node.Tag != nil {
					for _, m := range tagKey.FindAllStringSubmatch(node.Tag.Value, -1) {
						v.add("key %s %s", m[1], m[2])
					}
				}
			case *ast.ValueSpec:
				if file.Name.Name == "main" && exitConstant.MatchString(node.Names[0].Name) && len(node.Values) == 1 {
					if code, ok := node.Values[0].(*ast.BasicLit); ok {
						v.add("exit %s is %s", code.Value, strings.TrimPrefix(node.Names[0].Name, "exit"))
					}
				}
			}
		}
	}
	return routes
}
