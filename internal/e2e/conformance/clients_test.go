//go:build conformance

package conformance

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/bits"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// clientKind is a kind of client, or a set of them.
type clientKind uint

const (
	goClient       clientKind = 1 << iota // the group proxy
	blockingClient                        // the Python package
	asyncioClient
	stockClient // stock Pyro5 through node 0
	commandLine
	gatewayClient // HTTP through node 0

	libraries  = goClient | blockingClient | asyncioClient
	allClients = libraries | stockClient | commandLine | gatewayClient
)

func (k clientKind) String() string {
	return [...]string{"go", "blocking", "asyncio", "stock", "cli", "gateway"}[bits.TrailingZeros(uint(k))]
}

// client is a long-lived client with default options.  It is safe for concurrent use.
type client struct {
	kind   clientKind
	invoke invoker
}

type invoker func(timeout time.Duration, method string, args ...any) reply

// reply is what a client tells its caller.
type reply struct {
	ID      string // set by client.do
	Outcome string
	Value   any // as encoding/json decodes it
	Error   string
}

// The outcomes, as core.CallOutcome prints them.
const (
	succeeded   = "ok"
	raised      = "executed"
	notExecuted = "not executed"
	unknown     = "unknown"
)

// broken is the reply for a failure of the suite itself, which no row expects.
func broken(err error) reply { return reply{Outcome: "broken", Error: err.Error()} }

func valueReply(text []byte) reply {
	r := reply{Outcome: succeeded}
	if err := json.Unmarshal(text, &r.Value); err != nil && len(bytes.TrimSpace(text)) > 0 {
		return broken(fmt.Errorf("%w: %s", err, text))
	}
	return r
}

func toJSON(value any) []byte {
	text, err := json.Marshal(value)
	if err != nil {
		panic(err)
	}
	return text
}

func (w *testbed) connect(t *testing.T, set clientKind) {
	var python *pythonClients
	for _, kind := range kinds(set) {
		c := &client{kind: kind}
		switch kind {
		case goClient:
			c.invoke = w.groupProxy(t)
		case commandLine:
			c.invoke = w.callByCommand
		case gatewayClient:
			c.invoke = w.callByHTTP
		default:
			if python == nil {
				python = w.startPythonClients(t)
			}
			c.invoke = python.invoker(kind, w.nodes.Addresses()[0])
		}
		w.clients = append(w.clients, c)
	}
}

func (w *testbed) groupProxy(t *testing.T) invoker {
	ns, err := naming.NewClient(w.nodes.Addresses(), w.nodes.clientOptions())
	must(t, err)
	p := failover.New(w.name, ns, failover.Options{Proxy: w.nodes.clientOptions().Proxy})
	t.Cleanup(func() {
		p.Close()
		ns.Close()
	})
	return func(timeout time.Duration, method string, args ...any) reply {
		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		defer cancel()
		var value any
		if err := p.Call(ctx, method, &value, args...); err != nil {
			return reply{Outcome: core.OutcomeOf(err).String(), Error: err.Error()}
		}
		return valueReply(toJSON(value))
	}
}

func (w *testbed) callByCommand(timeout time.Duration, method string, args ...any) reply {
	words := []string{"call", "-o", "json", "--timeout", timeout.String(), "--", "PYRONAME:" + w.name, method}
	for _, arg := range args {
		words = append(words, string(toJSON(arg)))
	}
	out, err := w.nodes.command(w.nodes.Program, words...).Output()
	if err == nil {
		return valueReply(out)
	}
	exit, ok := errors.AsType[*exec.ExitError](err)
	if !ok {
		return broken(err)
	}
	r := reply{Outcome: raised, Error: string(exit.Stderr)}
	switch {
	case strings.Contains(r.Error, "did not run"),
		strings.Contains(r.Error, "call: no answer from"), strings.Contains(r.Error, "call: handshake with"): // the lookup has failed
		r.Outcome = notExecuted
	case strings.Contains(r.Error, "may have run"):
		r.Outcome = unknown
	}
	return r
}

func (w *testbed) callByHTTP(timeout time.Duration, method string, args ...any) reply {
	scheme, web := "http", &http.Client{Timeout: timeout + generous}
	if w.nodes.tls != nil {
		scheme, web.Transport = "https", &http.Transport{TLSClientConfig: w.nodes.tls, DisableKeepAlives: true}
	}
	url := fmt.Sprintf("%s://%s/pyro/%s/%s?$timeout=%g", scheme, w.nodes.httpAddress(0), w.name, method, timeout.Seconds())
	body := toJSON(map[string]any{"args": append([]any{}, args...)})
	response, err := web.Post(url, "application/json", bytes.NewReader(body))
	if err == nil {
		defer response.Body.Close()
		body, err = io.ReadAll(response.Body)
	}
	switch {
	case err != nil:
		return reply{Outcome: unknown, Error: err.Error()}
	case response.StatusCode == http.StatusOK:
		return valueReply(body)
	case response.StatusCode == http.StatusServiceUnavailable:
		return reply{Outcome: notExecuted, Error: string(body)}
	}
	var exception struct{ Attributes struct{ Outcome string } }
	if err := json.Unmarshal(body, &exception); err != nil {
		return broken(fmt.Errorf("%s: %s", response.Status, body))
	}
	return reply{Outcome: cmp.Or(exception.Attributes.Outcome, raised), Error: string(body)}
}

// pythonClients is a process of testdata/clients.py.
type pythonClients struct {
	calls   io.Writer
	serial  atomic.Int64
	waiting sync.Map // serial → chan reply
}

func (w *testbed) startPythonClients(t *testing.T) *pythonClients {
	cmd := w.nodes.command(e2e.Python(t), "testdata/clients.py", w.name)
	if *multiplex {
		cmd.Args = append(cmd.Args, "--multiplex")
	}
	calls, err := cmd.StdinPipe()
	must(t, err)
	replies, theirs, err := os.Pipe()
	must(t, err)
	defer theirs.Close()
	cmd.ExtraFiles = []*os.File{theirs}
	p := &pythonClients{calls: calls}
	go p.read(replies)
	_, err = w.spawn(t, "Python clients", cmd).Line(bounded(t), "ready")
	must(t, err)
	return p
}

func (p *pythonClients) read(replies io.ReadCloser) {
	defer replies.Close()
	for in := json.NewDecoder(replies); ; {
		var r struct {
			Serial int64
			reply
		}
		if in.Decode(&r) != nil {
			return
		}
		done, _ := p.waiting.LoadAndDelete(r.Serial)
		done.(chan reply) <- r.reply
	}
}

func (p *pythonClients) invoker(kind clientKind, node string) invoker {
	return func(timeout time.Duration, method string, args ...any) reply {
		serial, done := p.serial.Add(1), make(chan reply, 1)
		p.waiting.Store(serial, done)
		err := json.NewEncoder(p.calls).Encode(map[string]any{
			"serial": serial, "client": kind.String(), "node": node, "timeout": timeout.Seconds(), "method": method, "args": append([]any{}, args...),
		})
		if err != nil {
			return broken(err)
		}
		select {
		case r := <-done:
			return r
		case <-time.After(timeout + generous):
			return broken(errors.New("the client has ignored its timeout"))
		}
	}
}
