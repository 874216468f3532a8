package main

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/errcode"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testport"
)

// startClosed starts a node that requires the secret in the file that it returns.
func startClosed(t *testing.T) (ns, secretFile string) {
	t.Helper()
	secretFile = filepath.Join(t.TempDir(), "secret")
	writeFile(t, secretFile, secretOf("ann"))
	node := start(t, oneNode(t.TempDir(), "--secret-file", secretFile)...)
	uri := uriOf(t, node.line("URI = "))
	node.line("ready")
	return join(uri.Host, uri.Port), secretFile
}

// A sidecar asks for the options at each probe, and "call" does so twice.
func TestCredentialsAreOpenedOnce(t *testing.T) {
	t.Parallel()
	e := &env.Env{Security: env.Security{SecretFile: filepath.Join(t.TempDir(), "secret")}}
	writeFile(t, e.Security.SecretFile, secretOf("ann"))
	if _, err := e.NodeProxy(); err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(e.Security.SecretFile); err != nil {
		t.Fatal(err)
	}
	opts, err := e.NodeProxy()
	if err != nil {
		t.Fatal(err)
	}
	if secret, err := opts.Credentials(t.Context()); secret != secretOf("ann") {
		t.Errorf("got %q, %v, want the previous secret", secret, err)
	}
}

func TestContextExplainsWithheldCredentials(t *testing.T) {
	t.Parallel()
	ns, secretFile := startClosed(t)
	machine := env.Machine{ConfigDir: t.TempDir()}
	cliIn(t, machine, "", "context", "add", "other", "--ns", "localhost:1", "--use")
	r := cliIn(t, machine, "", "call", "PYRONAME:Pyro.NameServer@"+ns, "count", "--secret-file", secretFile)
	if r.code != env.ExitRefused || !strings.Contains(r.stderr, "name these with --ns") {
		t.Errorf("got %+v, want a refusal with advice", r)
	}
}

func TestContextWithEmptyCAWarns(t *testing.T) {
	t.Parallel()
	ns, secretFile := startClosed(t)
	machine := env.Machine{ConfigDir: t.TempDir()}
	cliIn(t, machine, "", "context", "add", "prod", "--ns", ns, "--tls-ca=", "--secret-file", secretFile, "--use")
	if r := cliIn(t, machine, "", "ns", "ping"); r.code != env.ExitOK || !strings.Contains(r.stderr, "--tls-ca is empty (context prod)") {
		t.Errorf("got %+v, want success with a warning", r)
	}
}

func TestExplainAnswersBesideAHungServer(t *testing.T) {
	t.Parallel()
	ns, secretFile := startClosed(t)
	hung, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer hung.Close()
	must(t, "ns", "register", "bank", "PYRO:bank@"+hung.Addr().String(), "--ns", ns, "--secret-file", secretFile)
	r := cli(t, "acl", "explain", "--do", "call:bank.deposit", "--timeout", "950ms", "--ns", ns, "--secret-file", secretFile)
	if r.code != env.ExitOK || !strings.Contains(r.stderr, "warning:") {
		t.Errorf("got %+v, want the answer and a warning", r)
	}
}

func TestElectPausesAfterARefusal(t *testing.T) {
	t.Parallel()
	port := testport.Reserve(t)
	ns := join("127.0.0.1", port)
	plain := start(t, oneNode(t.TempDir(), "--host", "127.0.0.1", "--port", strconv.Itoa(port))...)
	plain.line("ready")
	standby := start(t, "elect", "x", "--ttl", "1s", "--ns", ns, "--", "sh", "-c", "echo runs; exec sleep 1000")
	standby.line("runs")
	plain.stop()

	refused := make(chan struct{}, 1)
	node, err := core.Listen(ns, core.DaemonOptions{ValidateHandshake: func(context.Context, any) (any, error) {
		select {
		case refused <- struct{}{}:
		default:
		}
		return nil, errors.New(errcode.ReasonNoTLS)
	}})
	if err != nil {
		t.Fatal(err)
	}
	defer node.Close()
	go node.Serve(t.Context())

	began := time.Now()
	<-refused
	time.Sleep(2 * time.Second) // The lock is lost after one second.
	attempts := strings.Count(standby.stop().stderr, "cannot be elected now")
	if most := 2 + int(time.Since(began)/(50*time.Millisecond)); attempts > most {
		t.Errorf("got %d attempts, want %d at most", attempts, most)
	}
}
