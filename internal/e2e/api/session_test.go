//go:build api

package api

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// waitTimeout bounds each step: far more than it takes on a busy machine.
const waitTimeout = 2 * time.Minute

// script is what a user does with a running node.  $URI is the node's name server.
var script = lines(`
ns ping -o json
ns register http.a $URI
ns register http.a $URI --output json
ns register b $URI -o json
ns set-metadata b red -o json
ns lookup b -o json
ns list -o json
ns yplookup --all red -o json
ns join group $URI -o json
ns members group -o json
ns lookup group -o json
ns history b -o json
ns export
ns locks -o json
ns remove b -o json
ns lookup missing
ns members missing
call $URI lookup http.a -o json
call $URI no_such_method
describe $URI -o json
contract show $URI -o json
replicate list -o json
replicate status missing
events pub news hello
events create orders -o json
events pub orders first
events info orders -o json
events replay orders -o json
events topics -o json
events info missing
agent list -o json
cluster members -o json
cluster leader -o json
cluster status -o json
cluster remove n-00000000
acl list -o json
acl explain --do lookup:b -o json
backup save saved.backup -o json
`)

// session is a directory in which the commands of one program run.
type session struct {
	t            *testing.T
	program, dir string
	seen         map[string]bool // the exit codes and JSON keys of the script, each as a line of text
}

func newSession(t *testing.T, program string) *session {
	return &session{t: t, program: program, dir: t.TempDir(), seen: map[string]bool{}}
}

// runScript runs the script with the node at uri.
func (s *session) runScript(uri python.URI) {
	s.t.Helper()
	for _, line := range script {
		args := strings.Fields(strings.ReplaceAll(line, "$URI", uri.String()))
		s.runLine(line, append(args, "--ns", uri.Location()))
	}
}

// nodeFlags are the flags of a cluster of one node on free ports.
func nodeFlags(dir string) []string {
	return []string{"--data-dir", dir, "--expect", "1", "--host", "127.0.0.1", "--port", "0", "--raft-port", "0", "--http-port", "0"}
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
	s.seen[fmt.Sprintf("exit %d from %s", code, line)] = true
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
	s.seen["output "+line+strings.TrimSpace(path+" "+kind)] = true
}
