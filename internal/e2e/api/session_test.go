//go:build api

package api

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testport"
)

// waitTimeout bounds each step: far more than it takes on a busy machine.
const waitTimeout = 2 * time.Minute

// script is what a user does with a running node.  The inventory gets the exit code of each line, and
// the keys of its JSON output.  A line is part of the lists as it is written, so lines are only
// added.  $NS is the node, $URI its name server, and $NOBODY an address where nothing listens.
var script = lines(`
version -o json
ns ping -o json --ns $NS
ns register http.a $URI --ns $NS
ns register http.a $URI --output json --ns $NS
ns register b $URI -o json --ns $NS
ns set-metadata b red -o json --ns $NS
ns lookup b -o json --ns $NS
ns list -o json --ns $NS
ns yplookup --all red -o json --ns $NS
ns join group $URI -o json --ns $NS
ns members group -o json --ns $NS
ns lookup group -o json --ns $NS
ns history b -o json --ns $NS
ns export --ns $NS
ns locks -o json --ns $NS
ns remove b -o json --ns $NS
ns lookup missing --ns $NS
ns members missing --ns $NS
ns list --ns $NOBODY --timeout 200ms
ns list --no-such-flag
ns lookup
no-such-command
call $URI lookup http.a -o json --ns $NS
call $URI no_such_method --ns $NS
describe $URI -o json --ns $NS
contract show $URI -o json --ns $NS
replicate list -o json --ns $NS
replicate status missing --ns $NS
events pub news hello --ns $NS
events create orders -o json --ns $NS
events pub orders first --ns $NS
events info orders -o json --ns $NS
events replay orders -o json --ns $NS
events topics -o json --ns $NS
events info missing --ns $NS
agent list -o json --ns $NS
cluster members -o json --ns $NS
cluster leader -o json --ns $NS
cluster status -o json --ns $NS
cluster remove n-00000000 --ns $NS
acl list -o json --ns $NS
acl explain --do lookup:b -o json --ns $NS
backup save saved.backup -o json --ns $NS
backup inspect saved.backup -o json
backup inspect damaged/node.json
restore saved.backup --data-dir restored -o json
fsck restored -o json
recover restored --dry-run -o json
fsck damaged
fsck missing
server --data-dir damaged --port 0 --raft-port 0 --http-port 0
tls init certificates
tls list certificates -o json
context add here --ns $NS
context list -o json
context show here -o json
config show -o json
`)

// gatewayRoutes are not spelled as patterns in the source.
var gatewayRoutes = []string{
	"GET /pyro/", "GET /pyro/http.a/count", "POST /pyro/http.a/count", "OPTIONS /pyro/http.a/count", "GET /pyro/http.a/$meta", "GET /pyro/http.a/$openapi",
}

// samples are requests for the patterns that need more than their own text.
var samples = map[string]string{
	"/{$}": "/", "/assets/": "/assets/page.css", "/name": "/name?name=http.a", "/topic": "/topic?name=orders", "/topic/live": "/topic/live?name=orders",
	"/debug/pprof/profile": "/debug/pprof/profile?seconds=1", "/debug/pprof/trace": "/debug/pprof/trace?seconds=0.01",
}

// session is a node, and a directory in which commands run.
type session struct {
	t            *testing.T
	program, dir string
	found        inventory
}

func newSession(t *testing.T, program string) *session {
	return &session{t: t, program: program, dir: t.TempDir(), found: inventory{}}
}

// useProgram runs a node and the script.  It leaves out the commands that known does not have.
func useProgram(t *testing.T, program string, known inventory, routes []string) inventory {
	t.Helper()
	s := newSession(t, program)
	write(t, filepath.Join(s.dir, "damaged", "node.json"), "{")
	httpPort := strconv.Itoa(testport.Reserve(t))
	uri, stop := s.startNode(nodeFlags("node", "--http-port", httpPort, "--pprof")...)
	defer stop()
	s.runScript(script, known, uri)
	s.found.add("exit %d from ns list with a wrong secret", s.wrongSecret())
	for _, route := range slices.Concat(routes, gatewayRoutes) {
		s.probe("http://127.0.0.1:"+httpPort, route)
	}
	for _, uri.Object = range []string{"Pyro.Daemon", "Pyro.NameServer", "Pyro.Cluster", "Pyro.EventService", "Pyro.MessageBus"} {
		s.listMethods(uri)
	}
	return s.found
}

// hasCommand reports whether the version that v describes knows a line of the script.
func (v inventory) hasCommand(args []string) bool {
	if args[0] == "no-such-command" {
		return true
	}
	for line := range v {
		if strings.HasPrefix(line, "command "+args[0]+" ") && args[0] != "replicate" { // a group of commands
			return v["command "+args[0]+" "+args[1]]
		}
	}
	return v["command "+args[0]]
}

// runScript runs those lines whose commands are known, with the node at uri.
func (s *session) runScript(script []string, known inventory, uri python.URI) {
	s.t.Helper()
	expand := strings.NewReplacer("$NS", uri.Location(), "$URI", uri.String(), "$NOBODY", testport.Address(s.t))
	for _, line := range script {
		if args := strings.Fields(expand.Replace(line)); known.hasCommand(args) {
			s.runLine(strings.TrimSuffix(line, " --ns $NS"), args)
		}
	}
}

// nodeFlags are the flags of a cluster of one node on free ports.
func nodeFlags(dir string, more ...string) []string {
	return append([]string{"--data-dir", dir, "--expect", "1", "--host", "127.0.0.1", "--port", "0", "--raft-port", "0", "--http-port", "0"}, more...)
}

// command runs the program without the settings of whoever runs the test.
func (s *session) command(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, s.program, args...)
	cmd.Dir = s.dir
	cmd.Env = slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "PCLUSTER_") || strings.HasPrefix(v, "PYRO_") })
	cmd.Env = append(cmd.Env, "HOME="+s.dir, "XDG_CONFIG_HOME="+s.dir, "AppData="+s.dir)
	return cmd
}

// startNode returns when the node is ready.
func (s *session) startNode(args ...string) (uri python.URI, stop func()) {
	s.t.Helper()
	ctx, cancel := context.WithCancel(s.t.Context())
	late := time.AfterFunc(waitTimeout, cancel)
	defer late.Stop()
	cmd := s.command(ctx, append([]string{"server"}, args...)...)
	var log bytes.Buffer
	cmd.Stderr = &log
	stdout, err := cmd.StdoutPipe()
	check(s.t, err)
	check(s.t, cmd.Start())
	stop = func() { cancel(); cmd.Wait() } // its error is that it was killed
	for out := bufio.NewScanner(stdout); out.Scan(); {
		if text, ok := strings.CutPrefix(out.Text(), "URI = "); ok {
			uri, err = python.ParseURI(text)
		}
		if out.Text() == "ready" && err == nil {
			return uri, stop
		}
	}
	stop()
	s.t.Fatalf("the node did not get ready (%v):\n%s", err, &log)
	return uri, nil
}

// run returns the exit code and the output of a command.
func (s *session) run(args ...string) (int, []byte) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), waitTimeout)
	defer cancel()
	cmd := s.command(ctx, args...)
	out, err := cmd.Output()
	if cmd.ProcessState == nil || ctx.Err() != nil {
		s.t.Fatalf("%v: %v", args, err)
	}
	return cmd.ProcessState.ExitCode(), out
}

func (s *session) runLine(line string, args []string) {
	s.t.Helper()
	code, out := s.run(args...)
	s.found.add("exit %d from %s", code, line)
	for values := json.NewDecoder(bytes.NewReader(out)); ; {
		var value any
		if values.Decode(&value) != nil { // the end, or text
			return
		}
		s.addKeys(strings.TrimSuffix(line, " -o json")+": ", "", value)
	}
}

// variableKey matches keys that differ from run to run: ids of nodes, and addresses.
var variableKey = regexp.MustCompile(`^n-[0-9a-f]{8}$|:\d+$`)

// addKeys adds the path and the type of each value within a JSON value.
func (s *session) addKeys(line, path string, value any) {
	kind := "null"
	switch value := value.(type) {
	case map[string]any:
		kind = "object"
		for key, item := range value {
			if variableKey.MatchString(key) {
				key = "*"
			}
			s.addKeys(line, path+"."+key, item)
		}
	case []any:
		kind = "array"
		for _, item := range value {
			s.addKeys(line, path+"[]", item)
		}
	case string:
		kind = "string"
	case float64:
		kind = "number"
	case bool:
		kind = "boolean"
	}
	s.found.add("output %s%s", line, strings.TrimSpace(path+" "+kind))
}

// wrongSecret returns the exit code of a client that a node refuses.
func (s *session) wrongSecret() int {
	s.t.Helper()
	write(s.t, filepath.Join(s.dir, "right"), "the secret of the node\n")
	write(s.t, filepath.Join(s.dir, "wrong"), "the secret of somebody else\n")
	uri, stop := s.startNode(nodeFlags("closed", "--secret-file", "right")...)
	defer stop()
	code, _ := s.run("ns", "list", "--ns", uri.Location(), "--secret-file", "wrong")
	return code
}

// probe adds a route, "GET /livez", if the node answers it otherwise than one that does not exist.
func (s *session) probe(base, route string) {
	s.t.Helper()
	if s.found["route "+route] {
		return
	}
	method, path, _ := strings.Cut(route, " ")
	if sample, ok := samples[path]; ok {
		path = sample
	}
	if status := s.status(method, base+path); status != http.StatusNotFound && status != http.StatusMethodNotAllowed && status != s.status(method, base+"/no-such-route") {
		s.found.add("route %s", route)
	}
}

func (s *session) status(method, url string) int {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), waitTimeout)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, method, url, nil)
	check(s.t, err)
	resp, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(r)
	check(s.t, err)
	resp.Body.Close()
	return resp.StatusCode
}

// listMethods adds the methods of one of the node's own objects, if this version has it.
func (s *session) listMethods(uri python.URI) {
	s.t.Helper()
	p := core.NewProxy(uri, core.ProxyOptions{ConnectTimeout: waitTimeout})
	defer p.Close()
	meta, err := p.Metadata(s.t.Context())
	if !strings.Contains(fmt.Sprint(err), "unknown") {
		check(s.t, err)
	}
	for _, method := range meta.Methods {
		s.found.add("method %s.%s", uri.Object, method)
	}
}
