package proctree

import (
	"bufio"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// fakeLease lasts until it is closed.
type fakeLease chan struct{}

func (l fakeLease) Lost() <-chan struct{} { return l }

func (l fakeLease) Left() time.Duration {
	select {
	case <-l:
		return 0
	default:
		return time.Hour
	}
}

// No process is left when Run returns.  Every process of a script inherits the pipe of its output,
// so the pipe ends only when all of them have.  A survivor would print to it.
func TestNothingSurvives(t *testing.T) {
	t.Parallel()
	const worker = `sh -c 'trap "" TERM; echo runs; sleep 30; echo survived'`
	for name, tt := range map[string]struct {
		script   string
		terminal bool
		start    func(*exec.Cmd, settings) (supervisor, error)
	}{
		"child":         {worker + " &", false, newSupervisor},
		"on a terminal": {worker + " &", true, newSupervisor},
		"daemon":        {"(setsid " + worker + " &);", false, newSupervisor},
		"process group": {worker + " &", false, newInProcess},
	} {
		for end, want := range map[string]Result{"lease lost": {Code: 143, Lost: true}, "command ends": {Code: 7}} {
			t.Run(name+", "+end, func(t *testing.T) {
				t.Parallel()
				output, stdout := pipe(t)
				stdin, input := pipe(t)
				cmd := exec.Command("sh", "-c", tt.script+" read line; exit 7")
				cmd.Stdin, cmd.Stdout = stdin, stdout
				lease, lines := make(fakeLease), bufio.NewReader(output)
				rest := make(chan string)
				go func() {
					lines.ReadString('\n')
					if want.Lost {
						close(lease)
					} else {
						input.Close()
					}
					text, _ := io.ReadAll(lines)
					rest <- string(text)
				}()
				leftover := false
				got, err := run(cmd, Options{
					Lease: lease, Grace: 20 * time.Millisecond, Terminal: tt.terminal, Leftover: func() { leftover = true },
					linger: time.Millisecond, leftoverGrace: time.Millisecond,
				}, tt.start)
				stdout.Close()
				if got != want || err != nil || leftover == want.Lost {
					t.Errorf("got %+v, %v, leftover %t, want %+v", got, err, leftover, want)
				}
				if text := <-rest; text != "" {
					t.Errorf("output after the end: %q", text)
				}
			})
		}
	}
}

func pipe(t *testing.T) (r, w *os.File) {
	t.Helper()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { r.Close(); w.Close() })
	return r, w
}

func TestArgumentsArePassedUnchanged(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	cmd := exec.Command("printf", "[%s]", "", "a b", "\xff")
	cmd.Stdout = &out
	r, err := Run(cmd, Options{Lease: make(fakeLease), Grace: time.Second})
	if want := "[][a b][\xff]"; out.String() != want || r != (Result{}) || err != nil {
		t.Errorf("got %q, %+v, %v, want %q", out.String(), r, err, want)
	}
}

func TestCommandIsNotStarted(t *testing.T) {
	t.Parallel()
	lease, missing := make(fakeLease), filepath.Join(t.TempDir(), "missing")
	opts := Options{Lease: lease, Grace: time.Second}
	if _, err := Run(exec.Command(missing), opts); err == nil || !strings.Contains(err.Error(), missing+": "+syscall.ENOENT.Error()) {
		t.Errorf("a command that does not exist: got %v", err)
	}
	close(lease)
	if r, err := Run(exec.Command(missing), opts); !r.Lost || err != nil {
		t.Errorf("after the loss of the lease: got %+v, %v, want no attempt to start it", r, err)
	}
}
