package interop

import (
	"context"
	"errors"
	"fmt"
	"net"
	"regexp"
	"sync/atomic"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/tier"
)

// TestPythonClient calls Go objects with stock Pyro5 proxies.
//
// Z8
func TestPythonClient(t *testing.T) {
	t.Parallel()
	for _, serializer := range serializerNames {
		t.Run(serializer, func(t *testing.T) {
			t.Parallel()
			limit := tier.Samples(maxMessageBytes)
			d := serve(t, core.DaemonOptions{MaxMessageBytes: limit, ValidateHandshake: validateHandshake, Compress: serializer == "json"}, func(d *core.Daemon) error {
				_, err := d.Register("thing", new(Thing), thingOptions)
				_, err2 := d.Register("servant", greeter(), expose.Options{})
				_, err3 := d.Register("session", sessions(), expose.Options{})
				return errors.Join(err, err2, err3)
			})
			runChecks(t, []string{fmt.Sprint("MAX_MESSAGE_BYTES=", limit)}, "client.py", serializer, d.URI("thing").String())
		})
	}
}

// numbered is an object of a session.
type numbered struct{ number int64 }

func (n *numbered) Number() int64 { return n.number }

func sessions() *expose.Factory {
	var made atomic.Int64
	return &expose.Factory{Like: new(numbered), New: func(context.Context) (any, error) { return &numbered{made.Add(1)}, nil }}
}

// TestPythonConnectedSocket serves a stock proxy that was given its socket.
func TestPythonConnectedSocket(t *testing.T) {
	t.Parallel()
	d := serve(t, core.DaemonOptions{}, func(d *core.Daemon) error {
		_, err := d.Register("thing", new(Thing), thingOptions)
		return err
	})
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan error, 1)
	go func() {
		nc, err := ln.Accept()
		ln.Close()
		if err == nil {
			err = errors.Join(d.ServeConn(context.Background(), nc), nc.Close())
		}
		done <- err
	}()
	const program = `import socket, sys, Pyro5.api
host, port = sys.argv[1].rsplit(":", 1)
with Pyro5.api.Proxy("thing", connected_socket=socket.create_connection((host, int(port)))) as p:
    print(p.add(1, 2), p.count)`
	stdout, stderr, code := run(t, nil, "", "-c", program, ln.Addr().String())
	if stdout != "3 0\n" || code != 0 {
		t.Errorf("printed %q, exit code %d, stderr:\n%s", stdout, code, stderr)
	}
	ln.Close()
	if err := <-done; err != nil {
		t.Error(err)
	}
}

// validateHandshake refuses one handshake, and answers "hello" with the same and others with what
// they were.
func validateHandshake(_ context.Context, handshake any) (any, error) {
	switch text, _ := handshake.(string); text {
	case "wrong":
		return nil, errors.New("go away")
	case "hello":
		return handshake, nil
	}
	return map[string]any{"you sent": handshake}, nil
}

// A request that is too large is an exception with the sizes for stock clients, and the next call
// works.
func TestPythonTooLarge(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	const program = `import importlib, sys
pyro = importlib.import_module(sys.argv[1])
pyro.config.SERIALIZER = sys.argv[2]
with pyro.Proxy(sys.argv[3]) as p:
    for large in "x" * (17 << 20), [("%04d" % i) * 250 for i in range(17000)]:
        try:
            p.echo(large)
        except Exception as e:
            print(type(e).__name__, e)
    print(p.add(1, 2))`
	d := serve(t, core.DaemonOptions{MaxMessageBytes: maxMessageBytes}, func(d *core.Daemon) error {
		_, err := d.Register("thing", new(Thing), thingOptions)
		return err
	})
	for _, module := range []string{"Pyro5.api", "Pyro4"} {
		for _, serializer := range serializerNames {
			t.Run(module+" "+serializer, func(t *testing.T) {
				t.Parallel()
				stdout, stderr, code := run(t, pyro4Env, "", "-c", program, module, serializer, d.URI("thing").String())
				want := regexp.MustCompile(`^(MessageTooLargeError message too large \(1\d{7}, max=16777216\)\n){2}3\n$`)
				if !want.MatchString(stdout) || code != 0 {
					t.Errorf("printed %q, exit code %d, stderr:\n%s", stdout, code, stderr)
				}
			})
		}
	}
}
