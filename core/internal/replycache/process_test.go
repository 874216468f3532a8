//go:build linux || darwin || freebsd || netbsd || openbsd || dragonfly

package replycache

import (
	"bufio"
	"context"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// ownerEnv has the directory of a process of this test that owns a table.
const ownerEnv = "ANSWERS_TEST_OWNER"

func TestMain(m *testing.M) {
	if dir := os.Getenv(ownerEnv); dir != "" {
		serveOwner(dir)
		return
	}
	os.Exit(m.Run())
}

// serveOwner does what the test writes to its input, and says how that went.
func serveOwner(dir string) {
	store, err := NewStore(Options{Dir: dir, MaxBytes: 1 << 20})
	if err != nil {
		panic(err)
	}
	go store.Run(context.Background())
	var s *Session
	calls := make(map[uint64]Call)
	in := bufio.NewScanner(os.Stdin)
	for in.Scan() {
		var what string
		var call uint64
		fmt.Sscan(in.Text(), &what, &call)
		var err error
		reply := "ok"
		switch what {
		case "open":
			if s, err = store.Open(time.Minute); err == nil {
				reply = hex.EncodeToString(s.Append(nil))
			}
		case "begin":
			calls[call], err = s.Begin(call)
		case "answer":
			calls[call].Answer(binary.BigEndian.AppendUint64(nil, call), nil, nil)
		case "large":
			calls[call].Answer(make([]byte, 100_000), nil, nil)
		case "close":
			s.End()
			store.Close()
		}
		if err != nil {
			reply = err.Error()
		}
		fmt.Println(reply)
	}
}

// owner is a process that owns a table.
type owner struct {
	t     *testing.T
	cmd   *exec.Cmd
	in    io.Writer
	out   *bufio.Scanner
	token Token
}

func startOwner(t *testing.T, dir string) *owner {
	t.Helper()
	o := &owner{t: t, cmd: exec.Command(os.Args[0])}
	o.cmd.Env = append(os.Environ(), ownerEnv+"="+dir)
	o.cmd.Stderr = os.Stderr
	in, err := o.cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := o.cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	o.in, o.out = in, bufio.NewScanner(out)
	if err := o.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(o.kill)
	o.open()
	return o
}

func (o *owner) kill() {
	o.cmd.Process.Kill()
	o.cmd.Wait()
}

func (o *owner) signal(s syscall.Signal) {
	o.t.Helper()
	if err := o.cmd.Process.Signal(s); err != nil {
		o.t.Fatal(err)
	}
	if s == syscall.SIGSTOP { // the threads of a process stop one by one
		if _, err := syscall.Wait4(o.cmd.Process.Pid, nil, syscall.WUNTRACED, nil); err != nil {
			o.t.Fatal(err)
		}
	}
}

func (o *owner) do(what string, call uint64) string {
	o.t.Helper()
	fmt.Fprintln(o.in, what, call)
	return o.answer()
}

func (o *owner) answer() string {
	o.t.Helper()
	if !o.out.Scan() {
		o.t.Fatalf("the owner has ended: %v", o.out.Err())
	}
	return o.out.Text()
}

// openAlive opens a session in which store sees the owner alive, so that the call may still run.  On
// a loaded machine the owner can miss its heartbeats and be fenced; then it gets another try.
func (o *owner) openAlive(store *Store, call uint64) {
	o.t.Helper()
	for range 100 {
		if o.open(); store.Ask(ID{o.token, call}).State == Running {
			return
		}
	}
	o.t.Fatal("a process that lives is never taken for one")
}

func (o *owner) open() {
	o.t.Helper()
	text := o.do("open", 0)
	b, err := hex.DecodeString(text)
	token, ok := ParseToken(b)
	if err != nil || !ok {
		o.t.Fatalf("open: %s", text)
	}
	o.token = token
}

// TestKilledAfterEviction reads evicted replies from the file of a process that was killed.
func TestKilledAfterEviction(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	o := startOwner(t, dir)
	for slot := range uint16(firstSlots) {
		o.do("begin", CallAt(slot, 1))
		o.do("large", CallAt(slot, 1))
	}
	o.kill()

	store := newStore(t, Options{Dir: dir})
	wantState(t, store, ID{o.token, CallAt(0, 1)}, Forgotten)
	wantState(t, store, ID{o.token, CallAt(firstSlots-1, 1)}, Answered)
}

// TestKilled asks for the calls of a process that was killed.
func TestKilled(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	o := startOwner(t, dir)
	answered, large, running, unseen := CallAt(0, 1), CallAt(1, 1), CallAt(2, 1), CallAt(3, 1)
	for _, call := range []uint64{answered, large, running} {
		o.do("begin", call)
	}
	o.do("answer", answered)
	o.do("large", large)
	o.kill()

	store := newStore(t, Options{Dir: dir})
	if a := store.Ask(ID{o.token, answered}); a.State != Answered || binary.BigEndian.Uint64(a.Data) != answered {
		t.Errorf("answered call: got %+v", a)
	}
	if a := store.Ask(ID{o.token, large}); a.State != Answered || len(a.Data) != 100_000 {
		t.Errorf("large answer: got %q with %d bytes", a.State, len(a.Data))
	}
	wantState(t, store, ID{o.token, running}, Interrupted)
	wantState(t, store, ID{o.token, unseen}, NeverRuns)
	wantState(t, store, ID{o.token, CallAt(300, 1)}, NeverRuns) // in a block that was never made

	other := o.token
	other.session++
	wantState(t, store, ID{other, 1}, Forgotten)
	other.table[0]++
	wantState(t, store, ID{other, 1}, Elsewhere)
}

// TestStopped asks for the calls of a process that is stopped, and goes on later.
func TestStopped(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	o := startOwner(t, dir)
	running, late := CallAt(0, 1), CallAt(1, 1)
	store := newStore(t, Options{Dir: dir})
	o.openAlive(store, late)
	o.do("begin", running)

	o.signal(syscall.SIGSTOP)
	fmt.Fprintln(o.in, "begin", late) // a request that the process finds when it goes on
	for store.Ask(ID{o.token, late}).State == Running {
		time.Sleep(time.Millisecond) // until it counts as one that hangs
	}
	wantState(t, store, ID{o.token, running}, Suspended)
	wantState(t, store, ID{o.token, late}, NeverRuns)

	o.signal(syscall.SIGCONT)
	if got := o.answer(); got != ErrFenced.Error() {
		t.Errorf("a call that was declared as never executed: got %q, want %q", got, ErrFenced)
	}
	o.do("answer", running)
	wantState(t, store, ID{o.token, running}, Answered)

	before := o.token
	o.open()
	if o.token.table == before.table {
		t.Error("the new session is in the table that was given up")
	}
	if got := o.do("begin", 1); got != "ok" {
		t.Errorf("a call in the new session: %s", got)
	}
}

// TestFilesEnd looks for what processes leave in the directory.
func TestFilesEnd(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	o := startOwner(t, dir)
	files := func() (names []string) {
		entries, _ := os.ReadDir(dir)
		for _, e := range entries {
			names = append(names, e.Name())
		}
		return names
	}
	sweepFiles(dir)
	if len(files()) != 1 {
		t.Fatalf("got %v, want the table of a process that lives", files())
	}
	o.kill()
	sweepFiles(dir)
	if len(files()) != 1 {
		t.Fatalf("got %v, want the table of a process that has just died", files())
	}
	f, err := openFile(dir, o.token.table)
	if err != nil {
		t.Fatal(err)
	}
	defer f.close()
	f.header().died.Add(-120)
	sweepFiles(dir)
	if len(files()) != 0 {
		t.Errorf("got %v, want nothing", files())
	}
}

func TestBadFiles(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	var id [16]byte
	for _, text := range []string{"", "x", strings.Repeat("x", 2<<20)} {
		if err := os.WriteFile(pathOf(dir, id), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		sweepFiles(dir)
		store := newStore(t, Options{Dir: dir})
		wantState(t, store, ID{Token{shared: true}, 1}, Elsewhere)
	}
	for _, bad := range []string{filepath.Join(dir, "missing"), pathOf(dir, id)} {
		if _, err := NewStore(Options{Dir: bad}); err == nil {
			t.Errorf("%s is taken for a directory", bad)
		}
	}
}

// TestUnreachable asks for a call of a process that lives, but whose client does not reach it.
func TestUnreachable(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	o := startOwner(t, dir)
	store := newStore(t, Options{Dir: dir})
	o.openAlive(store, CallAt(0, 1))
	id := ID{o.token, CallAt(0, 1)}
	f := store.others[o.token.table]
	f.asked, f.last = time.Now().Add(-2*unreachableAfter), time.Now().Add(time.Hour)
	wantState(t, store, id, NeverRuns)
	if got := o.do("begin", id.Call); got != ErrFenced.Error() {
		t.Errorf("got %q, want %q", got, ErrFenced)
	}
}

// The last entries of a table share a piece of the file with its first blocks.
func TestLastSessionOfAFullTableCanBeAsked(t *testing.T) {
	t.Parallel()
	opts := Options{Dir: t.TempDir(), MaxBytes: minBytes}
	owner := newStore(t, opts)
	var last *Session
	for range maxSessions {
		last = reopen(t, owner)
	}
	id := ID{last.Token, CallAt(0, 1)}
	begin(t, last, id.Call).Answer([]byte("a"), nil, nil)
	wantState(t, newStore(t, opts), id, Answered)
}
