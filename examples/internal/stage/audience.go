package stage

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"text/tabwriter"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
)

// audience holds the users, and their observations in each scene.
type audience struct {
	mu     sync.Mutex // guards all below
	scenes []noticed  // the last one is on
	users  []*spawn.Process
	said   []Line
	wrong  error // a user's program has crashed, or printed a line that could not be understood

	readers sync.WaitGroup // one for each user
	silent  sync.WaitGroup // one for each user who has not said anything yet
}

// noticed is the observations of all users in one scene.
type noticed struct {
	scene   string
	answers int
	longest time.Duration // the longest wait for an answer
	errors  int
	first   string // the first error's text
}

// Line is a line of a user's output other than "waited" and "failed".
type Line struct{ User, Text string }

// User starts the program of a user. Its command is like that of [Stage.Serve].
func (s *Stage) User(name string, command ...string) error {
	p := &Program{Name: name, command: command, stage: s}
	process, err := p.launch()
	if err != nil {
		return err
	}
	s.audience.add(process)
	return nil
}

func (a *audience) add(user *spawn.Process) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.users = append(a.users, user)
	a.silent.Add(1)
	begin := sync.OnceFunc(a.silent.Done)
	a.readers.Go(func() {
		for {
			line, err := user.Line(context.Background(), "")
			begin()
			if err != nil { // the program has ended
				a.left(user)
				return
			}
			a.hear(user.Name, line)
		}
	})
}

// settle waits until every user has printed something, or has exited.
func (a *audience) settle(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	settled := make(chan struct{})
	go func() {
		a.silent.Wait()
		close(settled)
	}()
	select {
	case <-settled:
		return a.trouble()
	case <-ctx.Done():
		return fmt.Errorf("wait for the users: %w", context.Cause(ctx))
	}
}

// left checks that a user's program has exited cleanly.
func (a *audience) left(user *spawn.Process) {
	code, _ := user.Exit(context.Background())
	a.mu.Lock()
	defer a.mu.Unlock()
	if code != 0 && a.wrong == nil {
		lines := strings.Split(strings.TrimSpace(user.Tail()), "\n")
		a.wrong = fmt.Errorf("the program of %s ended with exit code %d:\n%s", user.Name, code, strings.Join(lines[max(0, len(lines)-15):], "\n"))
	}
}

func (a *audience) trouble() error {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.wrong
}

// hear processes a line of a user's output.
func (a *audience) hear(user, line string) {
	what, rest, _ := strings.Cut(line, " ")
	switch what {
	case "waited":
		seconds, err := strconv.ParseFloat(rest, 64)
		if err != nil {
			a.mu.Lock()
			a.wrong = fmt.Errorf("%s printed %q: %w", user, line, err)
			a.mu.Unlock()
			return
		}
		a.notice(time.Duration(seconds*float64(time.Second)), nil)
	case "failed":
		a.notice(0, errors.New(rest))
	default:
		a.mu.Lock()
		a.said = append(a.said, Line{user, line})
		a.mu.Unlock()
	}
}

// next begins a scene.
func (a *audience) next(scene string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.begin()
	a.scenes = append(a.scenes, noticed{scene: scene})
}

// begin adds the time before the first scene.
func (a *audience) begin() {
	if len(a.scenes) == 0 {
		a.scenes = append(a.scenes, noticed{scene: "nothing yet"})
	}
}

func (a *audience) notice(waited time.Duration, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.begin()
	now := &a.scenes[len(a.scenes)-1]
	if err != nil {
		if now.errors++; now.errors == 1 {
			now.first = err.Error()
		}
		return
	}
	now.answers++
	now.longest = max(now.longest, waited)
}

func (a *audience) print(out io.Writer) {
	a.mu.Lock()
	defer a.mu.Unlock()
	w := tabwriter.NewWriter(out, 0, 0, 3, ' ', 0)
	fmt.Fprintln(w, "\nwhat was broken\tanswers\tlongest wait\terrors\t")
	for _, n := range a.scenes {
		fmt.Fprintf(w, "%s\t%d\t%d ms\t%d\t%s\n", n.scene, n.answers, n.longest.Milliseconds(), n.errors, n.first)
	}
	fmt.Fprintln(w)
	w.Flush()
}

// Notice records the latency or the error of a request made by a user that is no separate program.  It
// is safe for concurrent use.
func (s *Stage) Notice(waited time.Duration, err error) { s.audience.notice(waited, err) }

// EndUsers sends SIGTERM to all users, and waits until each has finished its work.  It fails if one of
// them has crashed, now or before.  Without users it does nothing.
func (s *Stage) EndUsers() error {
	a := &s.audience
	a.mu.Lock()
	users := a.users
	a.users = nil
	a.mu.Unlock()
	spawn.EndAll(syscall.SIGTERM, users...) // left says what is wrong
	a.readers.Wait()
	return a.trouble()
}

// Said returns the lines of all users that began with prefix, without it. The lines of a user are
// in their order.
func (s *Stage) Said(prefix string) (lines []Line) {
	s.audience.mu.Lock()
	defer s.audience.mu.Unlock()
	for _, l := range s.audience.said {
		if rest, ok := strings.CutPrefix(l.Text, prefix); ok {
			lines = append(lines, Line{l.User, rest})
		}
	}
	return lines
}

// PrintTable prints what the users noticed during each scene. An answer counts for the scene in
// which it came.
func (s *Stage) PrintTable() { s.audience.print(s.out) }
