package interop

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/tier"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// objectsOf finds the objects of a daemon under their ids.
type objectsOf struct{ *core.Daemon }

func (d objectsOf) Group(_ context.Context, name string) (failover.Group, error) {
	if name == "nope" {
		return failover.Group{}, python.NamingError.New("unknown name: %s", name)
	}
	return failover.Group{Name: name, Members: []failover.Member{{URI: d.URI(name), Alive: true}}}, nil
}

// routerTo serves a daemon without objects, which passes calls on to d.
func routerTo(t *testing.T, d *core.Daemon, opts core.DaemonOptions) *core.Daemon {
	t.Helper()
	// The server lives, however long a busy machine takes to answer a PING.
	opts.Forward = failover.NewRouter(objectsOf{d}, failover.Options{SilenceTimeout: time.Minute}).Forward
	return serve(t, opts, func(*core.Daemon) error { return nil })
}

// TestPythonClientRouted has a router between the programs of TestPythonClient.
func TestPythonClientRouted(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	for _, serializer := range serializerNames {
		t.Run(serializer, func(t *testing.T) {
			t.Parallel()
			d := serve(t, core.DaemonOptions{MaxMessageBytes: maxMessageBytes, ValidateHandshake: validateHandshake, Compress: serializer == "json"}, func(d *core.Daemon) error {
				_, err := d.Register("thing", new(Thing), thingOptions)
				_, err2 := d.Register("servant", greeter(), expose.Options{})
				_, err3 := d.Register("session", sessions(), expose.Options{})
				return errors.Join(err, err2, err3)
			})
			router := routerTo(t, d, core.DaemonOptions{MaxMessageBytes: maxMessageBytes})
			runChecks(t, []string{"ROUTED=1", fmt.Sprint("MAX_MESSAGE_BYTES=", maxMessageBytes)}, "client.py", serializer, router.URI("thing").String())
		})
	}
}

// TestPyro4ClientRouted has a router between the programs of TestPyro4Client.
func TestPyro4ClientRouted(t *testing.T) {
	t.Parallel()
	n := startNodeWith(t, core.DaemonOptions{AcceptPickle: true}, core.ProxyOptions{})
	for _, serializer := range append([]string{"pickle"}, serializerNames...) {
		t.Run(serializer, func(t *testing.T) {
			t.Parallel()
			opts := core.DaemonOptions{AcceptPickle: serializer == "pickle"}
			d := serve(t, opts, func(d *core.Daemon) error {
				_, err := d.Register("thing", new(Thing), thingOptions)
				_, err2 := d.Register("servant", greeter(), expose.Options{})
				return errors.Join(err, err2)
			})
			router := routerTo(t, d, opts)
			runChecks(t, append([]string{"ROUTED=1", "PYRO_SERIALIZERS_ACCEPTED=" + serializer}, pyro4Env...), "pyro4_client.py", serializer, router.URI("thing").String(), n.host, n.port)
		})
	}
}

// TestPyro4RoutedWithoutMetadata has a client whose handshake names no object.
func TestPyro4RoutedWithoutMetadata(t *testing.T) {
	t.Parallel()
	const program = `
import sys, Pyro4
Pyro4.config.METADATA = False
p = Pyro4.Proxy("PYRO:counter@" + sys.argv[1])
print(p.next(1), p.next(2), Pyro4.Proxy("PYRO:Pyro.Daemon@" + sys.argv[1]).registered())
for name in "nope", "gone":
    try:
        Pyro4.Proxy("PYRO:%s@%s" % (name, sys.argv[1])).next(1)
    except Pyro4.errors.DaemonError as e:
        print(e)`
	d := serve(t, core.DaemonOptions{}, func(d *core.Daemon) error {
		_, err := d.Register("counter", &mortal{deaths: new(sync.Map)}, expose.Options{})
		return err
	})
	router := routerTo(t, d, core.DaemonOptions{}).URI("counter")
	stdout, stderr, _ := run(t, pyro4Env, "", "-c", program, net.JoinHostPort(router.Host, strconv.Itoa(router.Port)))
	if want := "1 2 ['Pyro.Daemon']\nunknown object\n"; !strings.HasPrefix(stdout, want) || !strings.Contains(stdout, "rejected") {
		t.Errorf("got %q, want %q and that the member has rejected the client, stderr:\n%s", stdout, want, stderr)
	}
}

// mortal is a member of a group that dies during a call.
type mortal struct {
	deaths *sync.Map // numbers of calls during which a member has died
	die    func()
}

// Next returns i, if the member survives that.
func (m *mortal) Next(ctx context.Context, i int) int {
	if _, died := m.deaths.LoadOrStore(i, true); i%20 == 19 && !died {
		m.die()
		<-ctx.Done()
	}
	return i
}

// TestRoutedFailover has stock clients that find a group by name, while one member after the other
// dies in the middle of a call.
func TestRoutedFailover(t *testing.T) {
	t.Parallel()
	const program = `
import sys, %[1]s as Pyro
p = Pyro.Proxy("PYRONAME:%[2]s@" + sys.argv[1])
print([i for i in range(100) if p.next(i) != i], p._pyroConnection.sock.getpeername()[1])`
	for _, pyro := range []string{"Pyro5.api", "Pyro4"} {
		t.Run(pyro, func(t *testing.T) {
			t.Parallel()
			n := startNode(t)
			names, err := naming.NewClient([]string{n.address()}, naming.ClientOptions{})
			if err != nil {
				t.Fatal(err)
			}
			defer names.Close()
			var deaths sync.Map
			for range 6 {
				m := &mortal{deaths: &deaths}
				d := serve(t, core.DaemonOptions{}, func(d *core.Daemon) error {
					m.die = func() { d.Close() }
					_, err := d.Register("mortal", m, expose.Options{Contracts: map[string]expose.Contract{"next": expose.Idempotent}})
					return err
				})
				if _, err := names.Join(patient(t), "routed.mortal", d.URI("mortal"), naming.JoinOptions{}); err != nil {
					t.Fatal(err)
				}
			}
			stdout, stderr, _ := run(t, pyro4Env, "", "-c", fmt.Sprintf(program, pyro, "routed.mortal"), n.address())
			if want := "[] " + n.port + "\n"; stdout != want {
				t.Errorf("got %q, want %q, stderr:\n%s", stdout, want, stderr)
			}
		})
	}
}

// TestRoutedKills has a stock client that never repeats a call, while the process that answers is
// killed again and again.  Its calls go through a node.
func TestRoutedKills(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	n := startNode(t)
	// Each process has an answer of its own: the client prints only changes, and its first call
	// after a kill may go to the successor of the victim.
	members, launched := make(map[string]*process), 0
	launch := func(name string) {
		launched++
		answer := fmt.Sprint(name, ".", launched)
		members[answer] = start(t, nil, "member.py", n.host, n.port, "who."+name, answer, "group:routed.who")
		members[answer].expect(t, "uri")
	}
	for _, name := range []string{"a", "b", "c"} {
		launch(name)
	}
	caller := start(t, nil, "caller.py", n.host, n.port, "routed.who", "0")
	for kills := 0; kills < 10; {
		answer := caller.expect(t, "answers ")
		if victim := members[answer]; victim != nil { // else the line is older than its death
			victim.kill()
			delete(members, answer)
			kills++
			name, _, _ := strings.Cut(answer, ".")
			launch(name)
		}
	}
	caller.expect(t, "answers ")
	caller.stdin.Close()
	if result := caller.expect(t, "made "); !strings.HasSuffix(result, "calls, failed 0") {
		t.Errorf("the client made %s", result)
	}
}

// TestRoutedOnce has stock clients that pay, while one member after the other dies in the midst of
// a payment: before it took effect, or after.  Each payment is answered, and is made once.
func TestRoutedOnce(t *testing.T) {
	t.Parallel()
	const payments, program = 100, `
import sys, %s as Pyro
p = Pyro.Proxy("PYRONAME:routed.till@" + sys.argv[1])
print([i for i in range(%d) if p.pay(i) != i])`
	for _, pyro := range []string{"Pyro5.api", "Pyro4"} {
		t.Run(pyro, func(t *testing.T) {
			t.Parallel()
			n := startNode(t)
			names, err := naming.NewClient([]string{n.address()}, naming.ClientOptions{})
			if err != nil {
				t.Fatal(err)
			}
			defer names.Close()
			b := new(books)
			for range payments/20 + 1 {
				d := serve(t, core.DaemonOptions{}, func(d *core.Daemon) error {
					_, err := d.Register("till", &till{b, d}, expose.Options{Contracts: map[string]expose.Contract{"pay": expose.Once}, Outcome: b.outcome})
					return err
				})
				if _, err := names.Join(patient(t), "routed.till", d.URI("till"), naming.JoinOptions{}); err != nil {
					t.Fatal(err)
				}
			}
			stdout, stderr, _ := run(t, pyro4Env, "", "-c", fmt.Sprintf(program, pyro, payments), n.address())
			if stdout != "[]\n" || b.paid.Load() != payments {
				t.Errorf("wrong answers: %q, and %d payments, want none and %d, stderr:\n%s", stdout, b.paid.Load(), payments, stderr)
			}
		})
	}
}

// books are the database that the members of a group of tills share.
type books struct {
	paid  atomic.Int64
	calls sync.Map // the results, by the ids of the calls
	tried sync.Map // numbers of the payments that a member has begun
}

func (b *books) outcome(_ context.Context, id string) (result any, ran bool, err error) {
	result, ran = b.calls.Load(id)
	return result, ran, nil
}

// till is a member that dies during each twentieth payment.
type till struct {
	books  *books
	daemon *core.Daemon
}

// Pay returns i.
func (m *till) Pay(ctx context.Context, i int) int {
	_, again := m.books.tried.LoadOrStore(i, true)
	dies := i%20 == 19 && !again
	if !dies || i%40 == 39 {
		m.books.paid.Add(1)
		m.books.calls.Store(string(core.CallIDFrom(ctx)), i)
	}
	if dies {
		m.daemon.Close()
	}
	return i
}
