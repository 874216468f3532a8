//go:build unix

package failover_test

import (
	"bufio"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testport"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/tier"
)

// The environment of a process that is a member: its directory, its address, and whether it tells
// what became of the calls of others.
const (
	memberDir     = "FAILOVER_TEST_DIR"
	memberAddress = "FAILOVER_TEST_ADDRESS"
	memberTells   = "FAILOVER_TEST_TELLS"
)

func init() {
	if dir := os.Getenv(memberDir); dir != "" {
		failover.ServeMember = func() { serveMember(dir, os.Getenv(memberAddress)) }
	}
}

// book has the calls that took effect, as a table of a database with a unique key would.  Its rows
// are symbolic links: the system makes each of them as a whole, and none twice.
type book string

const refused = "refused"

func (b book) insert(id, result string) error {
	return os.Symlink(result, filepath.Join(string(b), id))
}

// outcome is for [expose.Options].
func (b book) outcome(_ context.Context, id string) (result any, ran bool, err error) {
	if err := b.insert(id, refused); err == nil || !errors.Is(err, os.ErrExist) {
		return nil, false, err
	}
	text, err := os.Readlink(filepath.Join(string(b), id))
	if err != nil || text == refused {
		return nil, false, err
	}
	call, err := strconv.Atoi(text)
	return call, true, err
}

// method returns a method that enters each of its runs in the book.  It is named after its
// contract.
func (b book) method(contract expose.Contract) expose.Method {
	return expose.Method{Name: contract.String(), Params: []expose.Param{{Name: "call"}}, Contract: contract,
		Direct: func(ctx context.Context, args *expose.Decoder, result *expose.Encoder) error {
			call := args.Int()
			pause := func() {
				if rand.N(64) == 0 {
					time.Sleep(rand.N(time.Millisecond)) // so that faults come in the midst of methods
				}
			}
			key := string(core.CallIDFrom(ctx))
			if contract != expose.Once {
				key = fmt.Sprint(call, ".", rand.Uint64()) // a second run gets a second row
			}
			pause()
			if err := b.insert(key, strconv.Itoa(call)); err != nil {
				return err
			}
			pause()
			result.Int(call)
			return args.Err()
		}}
}

// serveMember serves a till, which enters each call in a book.
func serveMember(dir, address string) {
	d, err := core.Listen(address, core.DaemonOptions{Answers: core.AnswerOptions{Dir: dir}})
	if err != nil {
		panic(err)
	}
	b := book(filepath.Join(dir, "book"))
	methods := []expose.Method{b.method(expose.Once), b.method(expose.Plain), b.method(expose.Idempotent)}
	var opts expose.Options
	if os.Getenv(memberTells) != "" {
		opts.Outcome = b.outcome
	}
	if _, err := d.Register("till", &expose.Servant{Class: "Till", Methods: methods}, opts); err != nil {
		panic(err)
	}
	fmt.Println(d.Addr())
	d.Serve(context.Background())
}

// member is a process that can be killed and stopped.
type member struct {
	t       *testing.T
	dir     string
	tells   string // not empty: the member tells what became of the calls of others
	address string
	cmd     *exec.Cmd
}

func startMember(t *testing.T, dir, tells string) *member {
	t.Helper()
	m := &member{t: t, dir: dir, tells: tells, address: testport.Address(t)}
	m.start()
	t.Cleanup(m.kill)
	return m
}

func (m *member) start() {
	m.t.Helper()
	m.cmd = exec.Command(os.Args[0])
	m.cmd.Env = append(os.Environ(), memberDir+"="+m.dir, memberAddress+"="+m.address, memberTells+"="+m.tells)
	m.cmd.Stderr = os.Stderr
	out, err := m.cmd.StdoutPipe()
	if err != nil {
		m.t.Fatal(err)
	}
	if err := m.cmd.Start(); err != nil {
		m.t.Fatal(err)
	}
	lines := bufio.NewScanner(out)
	if !lines.Scan() {
		m.t.Fatal("a member did not start")
	}
	m.address = lines.Text()
}

func (m *member) kill() {
	m.cmd.Process.Kill()
	m.cmd.Wait()
}

func (m *member) uri() python.URI {
	uri, err := python.ParseURI("PYRO:till@" + m.address)
	if err != nil {
		m.t.Fatal(err)
	}
	return uri
}

// flakyConn breaks in the midst of a message when so many bytes were written. Then it is cut, or
// what is written is lost and nobody says so.
type flakyConn struct {
	net.Conn
	left   int // writes come one after the other
	silent bool
}

func dialFlaky(ctx context.Context, network, address string) (net.Conn, error) {
	nc, err := new(net.Dialer).DialContext(ctx, network, address)
	return &flakyConn{Conn: nc, left: 5_000 + rand.N(1_000_000), silent: rand.N(4) == 0}, err
}

func (c *flakyConn) Write(b []byte) (int, error) {
	if c.left >= len(b) {
		c.left -= len(b)
		return c.Conn.Write(b)
	}
	n, err := c.Conn.Write(b[:c.left])
	c.left = 0
	if err != nil || c.silent {
		return len(b), err
	}
	c.Conn.Close()
	return n, syscall.ECONNRESET
}

// ledgerCalls is how many calls callWhileMembersDie makes if members tell; otherwise it makes a
// tenth.  For more:
//
//	go test ./failover -run WhileMembersDie -timeout 0 -ledger 10000000
var ledgerCalls = flag.Int64("ledger", 100_000, "calls of the tests *WhileMembersDie; most make a tenth")

// TestOnceWhileMembersDie calls a group whose members are killed and stopped one after the other,
// over connections that break.  Each call runs once, and its caller gets the answer.  If the
// members do not tell what became of the calls of others, one that was interrupted in the midst of
// its method may fail, as nobody knows how far it came.
func TestOnceWhileMembersDie(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	for name, tells := range map[string]string{"members tell": "yes", "members do not tell": ""} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			callWhileMembersDie(t, expose.Once, tells, direct)
		})
	}
}

// TestPlainWhileMembersDie has the same faults.  A call may end with an unknown outcome, but none
// runs twice, and each one that was answered has run.
func TestPlainWhileMembersDie(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	callWhileMembersDie(t, expose.Plain, "", direct)
}

// TestIdempotentWhileMembersDie has the same faults.  A call may run twice, but none fails.
func TestIdempotentWhileMembersDie(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	callWhileMembersDie(t, expose.Idempotent, "", direct)
}

// TestRoutedWhileMembersDie has kills, pauses and cuts behind a router, whose client speaks as
// Python does.  Each call runs once, and is answered.
func TestRoutedWhileMembersDie(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	callWhileMembersDie(t, expose.Once, "yes", routed)
}

// way is how calls get to the members.
type way int

const (
	direct way = iota
	routed
)

func callWhileMembersDie(t *testing.T, contract expose.Contract, tells string, by way) {
	mayBeUnknown := func(err error) bool {
		return contract == expose.Plain || contract == expose.Once && tells == "" && errors.Is(err, core.ErrInterrupted)
	}
	dir := t.TempDir()
	b := filepath.Join(dir, "book")
	if err := os.Mkdir(b, 0o700); err != nil {
		t.Fatal(err)
	}
	var members []*member
	var uris []python.URI
	for range 3 {
		m := startMember(t, dir, tells)
		members, uris = append(members, m), append(uris, m.uri())
	}
	opts := failover.Options{
		CallTimeout: 30 * time.Second, SilenceTimeout: 300 * time.Millisecond, Proxy: core.ProxyOptions{Dial: dialFlaky},
	}
	var p interface {
		Call(ctx context.Context, method string, out any, args ...any) error
		Close() error
	}
	if by == routed {
		// A router's connections carry no PING during a call.  The system ends those that lose
		// their bytes, which it cannot see of a flakyConn.  So they are only cut, and sooner, as
		// there are many.
		opts.Proxy.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
			nc, err := new(net.Dialer).DialContext(ctx, network, address)
			return &flakyConn{Conn: nc, left: 5_000 + rand.N(100_000)}, err
		}
		router := serveRouter(t, failover.NewRouter(failover.Static(uris...), opts))
		p = core.NewProxy(router.URI("till"), core.ProxyOptions{Serializer: "serpent", MaxIdle: 16})
	} else {
		p = failover.New("till", failover.Static(uris...), opts)
	}
	defer p.Close()

	var calls atomic.Int64
	var mu sync.Mutex // guards interrupted
	interrupted := make(map[int]bool)
	var callers sync.WaitGroup
	stop := make(chan struct{})
	for range 16 {
		callers.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
				}
				call, answer := int(calls.Add(1)), 0
				switch err := p.Call(t.Context(), contract.String(), &answer, call); {
				case core.OutcomeOf(err) == core.CallUnknown && mayBeUnknown(err):
					mu.Lock()
					interrupted[call] = true
					mu.Unlock()
				case err != nil || answer != call:
					t.Errorf("call %d: got %d, %v", call, answer, err)
				}
			}
		})
	}
	more := func(n int) { // waits for so many calls
		for end := calls.Load() + int64(n); calls.Load() < end; time.Sleep(time.Millisecond) {
		}
	}
	total := *ledgerCalls
	if tells == "" || by == routed {
		total /= 10
	}
	for i := 0; i < 4 || calls.Load() < total; i++ { // the fourth fault is the first pause
		m := members[rand.N(len(members))]
		more(200 + rand.N(6000))
		if i%4 == 3 {
			m.cmd.Process.Signal(syscall.SIGSTOP)
			more(2000)
			m.cmd.Process.Signal(syscall.SIGCONT)
			continue
		}
		m.kill()
		m.start()
	}
	close(stop)
	callers.Wait()

	entries, err := os.ReadDir(b)
	if err != nil {
		t.Fatal(err)
	}
	ran, told := make(map[int]int), 0
	for _, e := range entries {
		text, err := os.Readlink(filepath.Join(b, e.Name()))
		if err != nil {
			t.Fatal(err)
		}
		if text == refused {
			told++
			continue
		}
		call, err := strconv.Atoi(text)
		if err != nil {
			t.Fatal(err)
		}
		ran[call]++
	}
	for call := range int(calls.Load()) {
		if n := ran[call+1]; n == 0 && !interrupted[call+1] || n > 1 && contract != expose.Idempotent {
			t.Errorf("call %d ran %d times", call+1, n)
		}
	}
	t.Logf("%d calls, %d of them interrupted, %d refused afterwards, %d repeated runs",
		calls.Load(), len(interrupted), told, len(entries)-told-len(ran))
}

// cutConn is cut when the reply arrives of a method that has run.
type cutConn struct {
	net.Conn
	cut *atomic.Bool
	ran <-chan struct{}
}

func (c cutConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if len(c.ran) > 0 && c.cut.CompareAndSwap(true, false) {
		<-c.ran
		c.Close()
		return 0, io.ErrUnexpectedEOF
	}
	return n, err
}

// TestOnceByMemory loses an answer of a member that has no directory. The member itself still knows
// it.
func TestOnceByMemory(t *testing.T) {
	t.Parallel()
	d, err := core.Listen(testport.Address(t), core.DaemonOptions{})
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan error, 1)
	go func() { served <- d.Serve(context.Background()) }()
	defer func() {
		d.Close()
		<-served
	}()
	ran := make(chan struct{}, 10)
	pay := expose.Method{Name: "pay", Contract: expose.Once, Func: func(context.Context, []any) (any, error) {
		ran <- struct{}{}
		return "receipt", nil
	}}
	uri, err := d.Register("till", &expose.Servant{Class: "Till", Methods: []expose.Method{pay}}, expose.Options{})
	if err != nil {
		t.Fatal(err)
	}
	var cut atomic.Bool
	p := failover.New("till", failover.Static(uri), failover.Options{Proxy: core.ProxyOptions{
		Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
			nc, err := new(net.Dialer).DialContext(ctx, network, address)
			return cutConn{nc, &cut, ran}, err
		},
	}})
	defer p.Close()
	call := func() {
		t.Helper()
		var receipt string
		if err := p.Call(t.Context(), "pay", &receipt); err != nil || receipt != "receipt" {
			t.Errorf("got %q, %v", receipt, err)
		}
	}
	call()
	<-ran
	cut.Store(true)
	call()
	if len(ran) != 0 {
		t.Error("the method ran twice")
	}
	v := core.NewInvocation("pay") // as generated proxies call
	defer v.Free()
	cut.Store(true)
	if err := p.Invoke(t.Context(), v); err != nil || v.Result.String() != "receipt" {
		t.Errorf("got %v", err)
	}
}
