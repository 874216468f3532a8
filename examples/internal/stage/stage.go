// Package stage is the end-to-end harness of the example applications.  It starts nodes and an
// application's programs on this machine, injects faults at set times, and prints a table of what the
// users saw.  At the end it reports which guarantees held.
//
//	func main() { stage.Main(play) }
//
//	func play(ctx context.Context, s *stage.Stage) error {
//		if err := s.StartNodes(ctx, 3); err != nil {
//			return err
//		}
//		server, err := s.Serve(ctx, "server1", "server")       // bin/APPLICATION/server
//		…
//		err = s.User(ctx, "clerk1", "examples/shop/clerk.py")  // run by Python
//		…
//		err = s.Play(ctx, nil,
//			stage.Scene{At: 3 * time.Second, What: "kill -9 of server1", Do: server.Kill},
//			stage.Scene{At: 6 * time.Second, What: "server1 starts again", Do: server.Start},
//			stage.Scene{At: 9 * time.Second, What: "the end"})
//		err = s.EndUsers()
//		…
//		s.PrintTable()
//		s.Promise("every order was paid once", check(s.Said("paid ")))
//		return nil
//	}
//
// All programs find the nodes by PCLUSTER_NS, or by the variables of stock Pyro5, such as
// PYRO_NS_HOST. The programs themselves know nothing of the stage:
//
//   - A server prints a line that begins with "serving" when it can be called.
//   - A user's program prints "waited 0.012" when it got an answer after 12 ms, and "failed REASON"
//     when it got an error. It goes home on SIGTERM, when its work is done, with exit code 0.
package stage

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// Stage holds everything that runs. Its methods are for the goroutine of the play, unless they say
// otherwise.
type Stage struct {
	Dir   string         // a temporary directory
	Nodes spawn.Cluster  // the name server's nodes
	Names *naming.Client // asks them

	out      io.Writer
	python   string
	bin      string // the directory of the application's programs
	programs []*Program
	audience audience
	broken   int // promises that did not hold
	killed   int // the node that was killed last
}

// Main runs the play, stops everything and exits.  If the play returns an error or a guarantee was
// violated, it prints the reason and exits with 1.
func Main(play func(context.Context, *Stage) error) {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, play)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, filepath.Base(os.Args[0])+":", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, play func(context.Context, *Stage) error) (err error) {
	program := flag.String("program", "bin/pyro-cluster", "the pyro-cluster `program`")
	python := flag.String("python", "python3", "a `python` that has Pyro5")
	flag.Parse()
	self, err := os.Executable()
	if err != nil {
		return err
	}
	dir, err := spawn.TempDir("pyro-cluster-stage-")
	if err != nil {
		return err
	}
	s := &Stage{Dir: dir.Path, out: os.Stdout, python: *python, bin: filepath.Dir(self)}
	s.Nodes = spawn.Cluster{Program: *program, Dir: dir.Path}
	defer func() { err = errors.Join(err, s.stop(), dir.Remove()) }()
	if err := play(ctx, s); err != nil {
		return err
	}
	if s.broken > 0 {
		return fmt.Errorf("promises that did not hold: %d", s.broken)
	}
	return nil
}

// stop ends everything that runs: users first, nodes last.
func (s *Stage) stop() error {
	err := s.EndUsers()
	var servers, scripts []*spawn.Process
	for _, p := range s.programs {
		if p.isScript() {
			scripts = append(scripts, p.Process) // those of stock Python do not care about SIGTERM
		} else {
			servers = append(servers, p.Process)
		}
	}
	err = errors.Join(err, spawn.EndAll(syscall.SIGTERM, servers...), spawn.EndAll(syscall.SIGKILL, scripts...))
	if s.Names != nil {
		s.Names.Close()
	}
	return errors.Join(err, s.Nodes.Stop(syscall.SIGTERM))
}

// StartNodes starts the nodes of the name server, with more flags for each, and waits until all are
// ready.
func (s *Stage) StartNodes(ctx context.Context, size int, flags ...string) error {
	s.Say("starting %d nodes", size)
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	s.Nodes.Flags = flags
	if err := s.Nodes.Start(ctx, size); err != nil {
		return err
	}
	var err error
	s.Names, err = naming.NewClient(s.Nodes.Addresses(), naming.ClientOptions{})
	return err
}

// Program is a program of the application, which can be killed and started again.
type Program struct {
	Name           string
	*spawn.Process // nil after Kill
	command        []string
	stage          *Stage
}

// Serve starts a server and waits until it serves. A command that ends in .py is run by Python, its
// path is that from the working directory. Other programs lie beside the one that runs.
func (s *Stage) Serve(ctx context.Context, name string, command ...string) (*Program, error) {
	p := &Program{Name: name, command: command, stage: s}
	if err := p.Start(ctx); err != nil {
		return nil, err
	}
	s.programs = append(s.programs, p)
	return p, nil
}

// Start starts a program again that was killed, and waits until it serves.
func (p *Program) Start(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	process, err := p.launch()
	if err != nil {
		return err
	}
	if _, err := process.Line(ctx, "serving"); err != nil {
		return errors.Join(err, process.End(syscall.SIGKILL))
	}
	p.Process = process
	return nil
}

// Kill ends the program with SIGKILL.
func (p *Program) Kill(context.Context) error {
	err := p.End(syscall.SIGKILL)
	p.Process = nil
	return err
}

// Restart returns a scene's action that kills programs and restarts them at once.
func Restart(programs ...*Program) func(context.Context) error {
	return func(ctx context.Context) (err error) {
		for _, p := range programs {
			err = errors.Join(err, p.Kill(ctx))
		}
		for _, p := range programs {
			err = errors.Join(err, p.Start(ctx))
		}
		return err
	}
}

// First returns the first of several programs to print a line that begins with prefix, and the rest of
// that line.  So a scene can inject a fault in the middle of an operation.  Lines before a Skip do not
// count.
func First(ctx context.Context, prefix string, programs ...*Program) (first *Program, rest string, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type found struct {
		program *Program
		rest    string
	}
	lines := make(chan found, len(programs)) // each sends one at most
	for _, p := range programs {
		go func() {
			if rest, err := p.Line(ctx, prefix); err == nil {
				lines <- found{p, rest}
			}
		}()
	}
	select {
	case f := <-lines:
		return f.program, f.rest, nil
	case <-ctx.Done():
		return nil, "", fmt.Errorf("no program printed %q: %w", prefix, context.Cause(ctx))
	}
}

func (p *Program) isScript() bool { return strings.HasSuffix(p.command[0], ".py") }

func (p *Program) launch() (*spawn.Process, error) {
	args := slices.Clone(p.command)
	if p.isScript() {
		args = slices.Insert(args, 0, p.stage.python)
	} else {
		args[0] = filepath.Join(p.stage.bin, args[0])
	}
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Env = append(os.Environ(), "PYTHONUNBUFFERED=1", "PCLUSTER_NS="+strings.Join(p.stage.Nodes.Addresses(), ","))
	cmd.Env = append(cmd.Env, p.stage.Nodes.PyroEnv()...)
	return spawn.Start(p.Name, cmd)
}

// KillLeader kills the leader. It waits for the end of an election.
func (s *Stage) KillLeader(ctx context.Context) error {
	leader, err := s.Leader(ctx)
	for err != nil && ctx.Err() == nil {
		time.Sleep(50 * time.Millisecond)
		leader, err = s.Leader(ctx)
	}
	if err != nil {
		return err
	}
	i := s.Nodes.Index(leader)
	if i < 0 {
		return fmt.Errorf("the leader %s is none of the nodes %v", leader, s.Nodes.Addresses())
	}
	s.killed = i
	return s.Nodes.Kill(i)
}

// KillFirst kills the first node: the one that stock Python programs ask while it lives.
func (s *Stage) KillFirst(context.Context) error {
	s.killed = 0
	return s.Nodes.Kill(0)
}

// StartNode starts the node again that was killed last.
func (s *Stage) StartNode(ctx context.Context) error {
	if err := s.Nodes.Launch(s.killed); err != nil {
		return err
	}
	return s.Nodes.AwaitReady(ctx, s.killed)
}

// Leader returns the address of the leader. It is safe for concurrent use.
func (s *Stage) Leader(ctx context.Context) (string, error) {
	nodes, err := s.Names.Nodes(ctx)
	if err != nil {
		return "", err
	}
	for _, n := range nodes {
		if n.Role == naming.RoleLeader {
			return n.PyroAddress, nil
		}
	}
	return "", errors.New("no node leads")
}

// Scene is something that happens at a set time after the start of the play.
type Scene struct {
	At   time.Duration
	What string
	Do   func(context.Context) error // within half a minute; nil does nothing
}

// Play waits until each user's program has printed something, and goes through the scenes. If
// status is not nil, Play prints what it returns each second.
func (s *Stage) Play(ctx context.Context, status func() string, scenes ...Scene) error {
	if err := s.audience.settle(ctx); err != nil {
		return err
	}
	start := time.Now()
	second := time.NewTicker(time.Second)
	defer second.Stop()
	for _, scene := range scenes {
		at := time.NewTimer(time.Until(start.Add(scene.At)))
		defer at.Stop()
		for waiting := true; waiting; {
			select {
			case <-ctx.Done():
				return context.Cause(ctx)
			case <-at.C:
				waiting = false
			case <-second.C:
				if status != nil {
					s.Say("%3.0fs  %s", time.Since(start).Seconds(), status())
				}
			}
		}
		if err := s.audience.trouble(); err != nil {
			return err
		}
		s.Say("%3.0fs  --- %s", time.Since(start).Seconds(), scene.What)
		if scene.Do == nil {
			continue
		}
		s.audience.next(scene.What)
		if err := do(ctx, scene); err != nil {
			return err
		}
	}
	return nil
}

func do(ctx context.Context, scene Scene) error {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	if err := scene.Do(ctx); err != nil {
		return fmt.Errorf("%s: %w", scene.What, err)
	}
	return nil
}

// Promise prints whether a guarantee held.  broken is the violation, or nil.
func (s *Stage) Promise(what string, broken error) {
	if broken == nil {
		s.Say("held: %s", what)
		return
	}
	s.Say("BROKEN: %s: %v", what, broken)
	s.broken++
}

// Say prints a line.
func (s *Stage) Say(format string, args ...any) { fmt.Fprintf(s.out, format+"\n", args...) }
