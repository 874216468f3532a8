package proctree

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"
)

// fakeTree records signals.  The test says when its processes end.
type fakeTree struct {
	signals chan string
	exit    chan int
	gone    chan struct{}
}

func (f *fakeTree) signalCommand(s syscall.Signal) { f.signals <- fmt.Sprint("command ", int(s)) }

func (f *fakeTree) signalAll(s syscall.Signal, butCommand bool) {
	whom := "all "
	if butCommand {
		whom = "others "
	}
	f.signals <- fmt.Sprint(whom, int(s))
}

func (f *fakeTree) hasGroup() bool { return false }

func (f *fakeTree) wait(exited chan<- int) {
	exited <- <-f.exit
	<-f.gone
}

// Each script is a sequence of events, and of the signals that must follow.
func TestSupervise(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		script string
		want   Result
	}{
		"clean end":             {"exit", Result{Code: 3}},
		"leftovers":             {"exit, all 15, all 9, all 9", Result{Code: 3}},
		"no second SIGTERM":     {"term, command 15, exit, others 15, all 9", Result{Code: 3}},
		"lost":                  {"stop, all 15, all 9, exit", Result{Code: 3}},
		"caller dies":           {"die, all 9, all 9, exit", Result{Code: 3}},
		"caller stops renewing": {"expire, all 9, exit", Result{Code: 3, Lost: true}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := &fakeTree{make(chan string, 1000), make(chan int), make(chan struct{})} // room for repeated kills
			requests, result := make(chan request), make(chan Result)
			s := settings{Grace: time.Millisecond, Linger: time.Millisecond, LeftoverGrace: time.Millisecond}
			go func() {
				r, _ := supervise(func() (tree, error) { return f, nil }, s, requests, func() {})
				result <- r
			}()
			requests <- request{Deadline: monotonic() + time.Hour}
			events := map[string]request{"term": {Signal: syscall.SIGTERM}, "stop": {Stop: true}, "expire": {Deadline: 1}}
			steps := strings.Split(tt.script, ", ")
			for i, step := range steps {
				switch r, isRequest := events[step]; {
				case isRequest:
					requests <- r
				case step == "die":
					close(requests)
				case step == "exit":
					f.exit <- 3
				default:
					if got := <-f.signals; got != step {
						t.Errorf("after %q: got signal %q, want %q", steps[:i], got, step)
					}
				}
			}
			close(f.gone)
			if got := <-result; got != tt.want {
				t.Errorf("got %+v, want %+v", got, tt.want)
			}
		})
	}
}
