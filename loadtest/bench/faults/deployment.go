package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
	"github.com/pyro-cluster/pyro-cluster/loadtest/bench/internal/measure"
)

// deployment has the processes of one system in one language.
type deployment struct {
	command  []string // the program of the children
	config   config
	dir      *spawn.Dir
	nodes    spawn.Cluster
	children []child // the servers by their index, and then the client
}

type child struct {
	*spawn.Process
	input io.Writer
}

// start launches the servers, and a node for pyro-cluster.  The caller calls stop, also after an error.
func (d *deployment) start(ctx context.Context, b *bench, s scenario, name system) (err error) {
	ctx, cancel := context.WithTimeout(ctx, measure.Timeout)
	defer cancel()
	d.command, err = b.childCommand(s.language)
	if err != nil {
		return err
	}
	d.dir, err = spawn.TempDir("faults")
	if err != nil {
		return err
	}
	d.config = config{
		System:         name,
		Work:           s.method.work.Seconds(),
		Slowdown:       slowdown.Seconds(),
		Deadline:       deadline.Seconds(),
		HedgeAfter:     (s.method.work + attemptMargin).Seconds(),
		SilenceTimeout: silenceTimeout.Seconds(),
		ReadOnly:       s.method.readOnly,
		ServiceConfig:  serviceConfig(s, name),
		CallsFile:      filepath.Join(d.dir.Path, "calls.json"),
	}
	if name.isPyro() {
		// One node is enough, since calls do not pass through it.
		d.nodes = spawn.Cluster{Program: b.Program, Dir: d.dir.Path, Profile: "default"}
		if err := d.nodes.Start(ctx, 1); err != nil {
			return err
		}
		d.config.Nodes = d.nodes.Addresses()
	}
	return d.startServers(ctx)
}

func (b *bench) childCommand(l language) ([]string, error) {
	if l == python {
		return []string{b.python, filepath.Join("python", "bench", "faults.py")}, nil
	}
	self, err := os.Executable()
	return []string{self}, err
}

func (d *deployment) startServers(ctx context.Context) error {
	for i := range serverCount {
		d.config.Index = i
		if _, err := d.startChild(serveRole); err != nil {
			return err
		}
	}
	for _, server := range d.children {
		address, err := server.Line(ctx, servingPrefix)
		if err != nil {
			return err
		}
		d.config.Servers = append(d.config.Servers, address)
	}
	return nil
}

func (d *deployment) startChild(role string) (child, error) {
	encoded, err := json.Marshal(d.config)
	if err != nil {
		return child{}, err
	}
	cmd := exec.Command(d.command[0], d.command[1:]...)
	cmd.Args = append(cmd.Args, role, string(encoded))
	input, err := cmd.StdinPipe()
	if err != nil {
		return child{}, err
	}
	process, err := spawn.Start(role, cmd)
	if err != nil {
		return child{}, err
	}
	c := child{process, input}
	d.children = append(d.children, c)
	return c, nil
}

// runLoad starts a client that makes the calls, injects the fault after the warm-up, and returns the outcomes.
func (d *deployment) runLoad(ctx context.Context, due []float64, f fault) ([]call, error) {
	ctx, cancel := context.WithTimeout(ctx, seconds(due[len(due)-1])+measure.Timeout)
	defer cancel()
	calls := make([]call, len(due))
	for i := range calls {
		calls[i].Due = due[i]
	}
	if err := writeCalls(d.config.CallsFile, calls); err != nil {
		return nil, err
	}
	client, err := d.startChild(loadRole)
	if err != nil {
		return nil, err
	}
	if _, err := client.Line(ctx, startedLine); err != nil {
		return nil, err
	}
	if !measure.Sleep(ctx, warmUp) {
		return nil, ctx.Err()
	}
	victims := d.children[victim : victim+1]
	each, hitsAll := f.ofServer()
	if hitsAll {
		victims = d.children[:serverCount]
	}
	for _, server := range victims {
		if err := server.inject(each); err != nil {
			return nil, err
		}
	}
	if _, err := client.Line(ctx, finishedLine); err != nil {
		return nil, err
	}
	return readCalls(d.config.CallsFile)
}

func (c child) inject(f fault) error {
	switch f {
	case killed:
		return c.Signal(syscall.SIGKILL)
	case frozen:
		return c.Signal(spawn.Pause)
	default:
		_, err := fmt.Fprintln(c.input, f)
		return err
	}
}

// countRuns returns how many calls the servers have begun since their fault.  All must have got one.
func (d *deployment) countRuns(ctx context.Context) (int, error) {
	ctx, cancel := context.WithTimeout(ctx, measure.Timeout)
	defer cancel()
	total := 0
	for _, server := range d.children[:serverCount] {
		if _, err := fmt.Fprintln(server.input, countLine); err != nil {
			return 0, err
		}
		text, err := server.Line(ctx, runsPrefix)
		if err != nil {
			return 0, err
		}
		runs, err := strconv.Atoi(text)
		if err != nil {
			return 0, err
		}
		total += runs
	}
	return total, nil
}

// measureCapacity starts a client with a closed loop, and returns its calls per second.
func (d *deployment) measureCapacity(ctx context.Context) (float64, error) {
	ctx, cancel := context.WithTimeout(ctx, measure.Timeout)
	defer cancel()
	client, err := d.startChild(capacityRole)
	if err != nil {
		return 0, err
	}
	rate, err := client.Line(ctx, capacityPrefix)
	if err != nil {
		return 0, err
	}
	return strconv.ParseFloat(rate, 64)
}

func (d *deployment) stop() {
	for _, c := range d.children {
		c.End(syscall.SIGKILL)
	}
	d.nodes.Stop(syscall.SIGKILL)
	if d.dir != nil {
		d.dir.Remove()
	}
}

func seconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }
