//go:build unix

package failover

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testport"
)

// memberVariable has TestServeMember be the member of that name.
const memberVariable = "FAILOVER_TEST_MEMBER"

// TestServeMember is no test: it prints its address, and then a line for each call that waits,
// until stdin ends.
func TestServeMember(t *testing.T) {
	name := os.Getenv(memberVariable)
	if name == "" {
		t.Skip("runs in processes that TestStoppedMember starts")
	}
	d, err := core.Listen(testport.Address(t), core.DaemonOptions{})
	if err != nil {
		t.Fatal(err)
	}
	uri, err := d.Register("member", member(name), expose.Options{Contracts: map[string]expose.Contract{"read_but": expose.ReadOnly}})
	if err != nil {
		t.Fatal(err)
	}
	fmt.Println(uri)
	go func() {
		io.Copy(io.Discard, os.Stdin)
		d.Close()
	}()
	d.Serve(context.Background())
}

type member string

// ReadBut returns the member's name, or never if that is the given one.
func (m member) ReadBut(ctx context.Context, name string) (string, error) {
	if name != string(m) {
		return string(m), nil
	}
	fmt.Println("waits")
	<-ctx.Done()
	return "", ctx.Err()
}

// RunBut is ReadBut without a promise.
func (m member) RunBut(ctx context.Context, name string) (string, error) { return m.ReadBut(ctx, name) }

// process is a member in a process of its own.
type process struct {
	*exec.Cmd
	uri  python.URI
	said *bufio.Reader
}

func startMember(t *testing.T, name string) *process {
	t.Helper()
	p := &process{Cmd: exec.Command(os.Args[0], "-test.run=^TestServeMember$")}
	p.Env = append(os.Environ(), memberVariable+"="+name)
	in, err1 := p.StdinPipe()
	out, err2 := p.StdoutPipe()
	if err := errors.Join(err1, err2, p.Start()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		in.Close()
		p.Process.Kill()
		p.Wait()
	})
	p.said = bufio.NewReader(out)
	var err error
	if p.uri, err = python.ParseURI(p.says(t)); err != nil {
		t.Fatal(err)
	}
	return p
}

// says returns the next line that the member prints.
func (p *process) says(t *testing.T) string {
	t.Helper()
	line, err := p.said.ReadString('\n')
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(line)
}

// outcome is what became of a call: the name of the member that ran it, or an error.
type outcome struct {
	by  string
	err error
}

// begin makes a call beside the test.
func begin(call func(by *string) error) chan outcome {
	done := make(chan outcome, 1)
	go func() {
		var o outcome
		o.err = call(&o.by)
		done <- o
	}()
	return done
}

// firstForTwo returns a Picker of the first member that holds back one call until another has come.
// Otherwise a second call that is late would avoid the member at which the first one waits.
func firstForTwo() Picker {
	var picks atomic.Int32
	both := make(chan struct{})
	return func([]Member) int {
		if picks.Add(1) == 2 {
			close(both)
		}
		<-both
		return 0
	}
}

// TestStoppedMember stops the process of a member while calls are under way there.  Nothing but its
// silence ends them.
func TestStoppedMember(t *testing.T) {
	t.Parallel()
	a, b := startMember(t, "a"), startMember(t, "b")
	p := New("member", Static(a.uri, b.uri), Options{
		CallTimeout: -1, AttemptTimeout: 1 << 40, ConnectTimeout: time.Minute, Pick: firstForTwo(),
	})
	defer p.Close()
	call := func(method string) chan outcome {
		return begin(func(by *string) error { return p.Call(context.Background(), method, by, "a") })
	}
	plain, readOnly := call("run_but"), call("read_but")
	a.says(t)
	a.says(t)
	a.Process.Signal(syscall.SIGSTOP)
	if r := <-plain; !errors.Is(r.err, core.ErrSilent) || core.OutcomeOf(r.err) != core.CallUnknown {
		t.Errorf("plain call: got %q, %v, want an unknown outcome, as the member is silent", r.by, r.err)
	}
	if r := <-readOnly; r.err != nil || r.by != "b" {
		t.Errorf("read-only call: got %q, %v, want the answer of the other member", r.by, r.err)
	}
	if r := <-call("run_but"); r.err != nil || r.by != "b" {
		t.Errorf("next call: got %q, %v, want the answer of the other member", r.by, r.err)
	}
}

// TestStoppedRoutedMember is the same for stock clients of a router.
func TestStoppedRoutedMember(t *testing.T) {
	t.Parallel()
	a, b := startMember(t, "a"), startMember(t, "b")
	router := NewRouter(Static(a.uri, b.uri), Options{CallTimeout: time.Minute, ConnectTimeout: time.Minute, Pick: firstForTwo()})
	d, err := core.Listen(testport.Address(t), core.DaemonOptions{Forward: router.Forward})
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan struct{})
	go func() {
		defer close(served)
		d.Serve(context.Background())
	}()
	defer func() {
		d.Close()
		<-served
	}()
	call := func(method string) chan outcome {
		return begin(func(by *string) error {
			p := core.NewProxy(d.URI("member"), core.ProxyOptions{Plain: true, Serializer: "serpent"})
			defer p.Close()
			return p.Call(context.Background(), method, by, "a")
		})
	}
	plain, readOnly := call("run_but"), call("read_but")
	a.says(t)
	a.says(t)
	a.Process.Signal(syscall.SIGSTOP)
	if r := <-plain; !errors.Is(r.err, python.ConnectionClosedError) {
		t.Errorf("plain call: got %q, %v, want what a client sees of a server that dies", r.by, r.err)
	}
	if r := <-readOnly; r.err != nil || r.by != "b" {
		t.Errorf("read-only call: got %q, %v, want the answer of the other member", r.by, r.err)
	}
}
