package main

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"reflect"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/display"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/report"
	"github.com/pyro-cluster/pyro-cluster/loadtest"
)

func newLoadtest(e *env.Env) *cobra.Command {
	return env.NewGroup("loadtest", "Run load tests with fault injection",
		`loadtest generates load and injects faults on a schedule. The load comes from your Python script, or is sent directly to an object, a group or
a durable topic. The report shows throughput, latency, errors and recovery time, and whether any call returned a wrong result, ran twice or was
lost. "loadtest capacity" finds the highest rate that meets a service level objective (SLO).

With --spawn, loadtest starts its own cluster and object servers, so you do not need a deployment.
See docs/loadtest.md.`,
		newLoadtestRun(e), newLoadtestCapacity(e), newLoadtestServe(e), newLoadtestCompare(e), newLoadtestMerge(e), newLoadtestRawTCP(e), newLoadtestCounter(e))
}

// runFlags are the flags of a run.
type runFlags struct {
	loadtest.Settings
	scenario               string
	allText                bool
	dryRun                 bool
	json, csv, html, junit string
}

func newLoadtestRun(e *env.Env) *cobra.Command {
	f := &runFlags{Settings: loadtest.Defaults()}
	cmd := &cobra.Command{
		Use:   "run [SCRIPT.py] [TARGET]",
		Short: "Generate load and report the results",
		Long: `run generates load and prints a report. It can run the tasks of a Python script, call any method of any object (--call), or call test
servers. For test servers, either start them with "loadtest serve" and name them as TARGET (PYRONAME:loadtest, PYRO:loadtest@host:port), or let
--spawn start them. --timeout applies to each call, including its retries.

Scripts: each function decorated with @load.task is a workload. A function decorated with @load.around checks the service before and after the
load. A failed assert fails the run. If you do not use --spawn, a TARGET after the script names the service to inject faults into. See
docs/loadtest.md.

Load: without --rate, the test is a closed loop, in which each of the --callers makes one call after another. With --rate, it is an open loop:
latency is measured from the time when a call was due, which avoids coordinated omission.

Spikes: --spike 2000@10s+5s raises the rate to 2000 calls per second after 10 s, for 5 s. The service does not have to keep up, but the run
fails if it does not recover. The load must go on for 3 s after the spike and --settle. The report treats a spike like a fault. Recovery time is measured
from the start of the spike, and the phase "after spike" begins once the spike has ended and --settle has passed.

Workloads: --work takes add, echo:SIZE, oneway, the name server operations lookup and register, or a weighted mix such as add=3,echo:1KiB=1.
The workload read is only for the replicated counter (see below). publish[:SIZE] does not need a TARGET: it publishes to a temporary durable topic, and measures the latency to a subscriber.

The arguments in --call may contain {{counter}} (0, 1, 2, ...), {{uuid}} (unique across calls and runs), {{random:N}} (0 to N-1) and {{line:FILE}}
(the file's lines in turn). Arguments are separated by spaces, except inside a JSON value or single quotes.

Your own programs: --spawn nodes=3,bank=3 --command 'bank=python bank.py' runs three instances of a shell command, with the nodes' address in
PCLUSTER_NS. Programs start in the order given in --spawn. A program is ready when the group, replicated object or consumer group with the same
name has a server or worker for each instance. Alternatively, give --ready NAME=URL, and the program is ready when that URL responds. In --command
and --ready, {copy} is replaced by the instance number. As the target of a fault, bank means any one instance, and bank2 the second. The run
fails if a program exits by itself, or is not ready within --ready-timeout.

Security: --secure gives the nodes, the programs and the script certificates of a temporary CA, in the variables PCLUSTER_TLS_* and PYRO_SSL*.
--acl-file also applies your rules. A program's identity is its name, and that of the script or --call is "load". To choose others, write
--identity bank=teller for a program, and --identity joe for the load.

Replicated objects: --spawn replicated-python=3 starts a replicated counter on stock Pyro5 servers, and replicated=3 starts one on Go servers.
You can add mode=primary or mode=active, state=SIZE, and library=pyro_cluster to use pc.serve. In your own deployment, start
"loadtest serve --replicated MODE" and pass --replicated to this command. The counter's workloads are add and read.

Faults: KIND:TARGET@WHEN[+DURATION][,every=INTERVAL][,delay=TIME]
  kill, stop       sends SIGKILL or SIGTERM; with +DURATION, the process is restarted after that time
  restart          sends SIGTERM, and restarts the process immediately
  rollout          replaces a program's instances one by one with the --next command; without --next, does a rolling restart, which also works on nodes
  rollback         like rollout, but returns to the original --command
  pause            suspends the process with SIGSTOP for DURATION
  slow             delays each message by the time given in delay
  half-open        drops data on existing connections for DURATION
  partition        drops all traffic for DURATION
  reset, cut       resets connections; cut does so in the middle of a message
  random           kills or pauses one process at a time, for up to DURATION; the target may be "any". Needs --spawn
In a fault, TARGET is the process that the fault hits, and not the service under load. It can be replica (any one object server), replicas (all
object servers), primary, leader, follower, nodes (all nodes), all (all servers and nodes), a spawned process (replica2, python1, node3, bank2), or
the id of a member or node in your own deployment.

In your own deployment, process faults are injected by shell commands that you supply: --fault-exec 'ssh {host} systemctl kill -s {signal} pyro'.
The placeholders are {host}, {port}, {name}, {kind} (the kind of process: node or server), {signal} (KILL, TERM, STOP, CONT) and {action} (kill, stop, start, restart,
pause, resume, partition, heal). An action that has no signal needs its own command: 'start=ssh {host} systemctl start pyro'. Rollout and rollback
also need their own commands, which must replace all instances. --dry-run prints the commands without running them.

If you give both 'partition=COMMAND' and 'heal=COMMAND', a partition cuts off a whole machine. Otherwise it affects only the load generator's
connections, like the other network faults. A fault with a duration is healed even if the run ends early.

SLO: a condition compares a metric with a limit, using <, <=, =, >= or >. The metrics are:

  p50, p90, p95, p99  latency percentiles; there are also p99.9, p99.99 and max
  errors              failed calls
  rate                successful calls per second
  gap                 the longest wait for a successful reply
  recovery            the time that the service takes to recover from a fault
  twice               calls that ran more than once
  lost                calls that were acknowledged, but never ran
  phantom             calls that were reported as not executed, but did run
  delivery-p50        latency from publishing an event to its delivery; there are also delivery-p99 and delivery-max

A condition on a latency percentile, max, errors or rate applies to the whole run, to a phase (p99[before]<1ms) or to a task (p95{pay}<50ms).
A condition on gap can name a phase, but always covers all tasks. [before] is the time until the first fault, and [during] and [after] refer to
each fault.

The exit code is 1 if a condition fails, if the rate is not sustained, or if the ledger (the servers' record of the calls that they ran) shows
lost or duplicated calls that neither --contract nor a condition allows. It is also 1 if a call fails outside of a fault or spike and no
condition on errors covers it, or if the service does not recover from a spike.

--control localhost:9094 serves the object PYRO:loadtest.control@localhost:9094, without authentication. Its method phase(NAME) starts a new phase
and returns the results of the previous one. Its method stop() ends the load.

A scenario file uses the flag names as keys. The keys fault, spike, command, next, ready, identity and baseline take lists, and the key script names a script.
Flags override the file. Report files, and the flags specific to "loadtest capacity", cannot be set in a scenario file.`,
		Example: `  # start test servers, kill one of them, then kill the leader node
  pyro-cluster loadtest run --spawn nodes=3,replicas=3 --rate 200 \
      --fault kill:replica@3s --fault kill:leader@6s --slo twice=0,lost=0

  # a mix of workloads at a rising rate, with plots
  pyro-cluster loadtest run --spawn nodes=3,replicas=3 --work add=3,echo:1KiB \
      --rate 200:5s,1000:5s --html report.html

  # a script and its servers; run this and the following examples in examples/python
  pyro-cluster loadtest run bank_load.py --spawn nodes=3,bank=3 --command 'bank=python bank.py' \
      --rate 50 --duration 15s --fault kill:primary@5s+2s \
      --slo 'p95{deposit}<2s,errors=0'

  # a rolling restart; to deploy a new version, see docs/loadtest-rollouts.md
  pyro-cluster loadtest run bank_load.py --spawn nodes=3,bank=3 --command 'bank=python bank.py' \
      --rate 50 --duration 20s --fault rollout:bank@5s --slo errors=0

  # one method of a running service, e.g. after "pyro-cluster dev" and "python bank.py"
  pyro-cluster loadtest run --call 'PYRONAME:bank balance user{{random:1000}}' --callers 16

  # print the commands that would inject a fault into that service
  pyro-cluster loadtest run bank_load.py PYRONAME:bank --fault kill:replica@3s+2s --dry-run \
      --fault-exec 'ssh {host} systemctl kill -s {signal} bank' \
      --fault-exec 'start=ssh {host} systemctl start bank'`,
		Args: optionalTarget,
		RunE: func(cmd *cobra.Command, args []string) error { return f.run(e, cmd, args) },
	}
	f.add(cmd.Flags())
	return cmd
}

func optionalTarget(cmd *cobra.Command, args []string) error {
	if _, targets := splitScript(args); len(targets) > 1 {
		return env.UsageError(fmt.Errorf("got %s, want at most SCRIPT.py and TARGET", display.Count(len(args), "argument")), env.SeeHelp(cmd))
	}
	return nil
}

// splitScript separates the script, if the first argument is one, from the other arguments.
func splitScript(args []string) (script string, rest []string) {
	if len(args) == 0 || !strings.HasSuffix(strings.ToLower(args[0]), ".py") {
		return "", args
	}
	if _, err := python.ParseReference(args[0]); err == nil {
		return "", args // an object's name may end in .py too
	}
	return args[0], args[1:]
}

func (f *runFlags) add(flags *pflag.FlagSet) {
	f.addShared(flags)
	flags.StringVar(&f.Rate, "rate", "", "run an open loop at this `rate` in calls per second, or in steps such as 1000:10s,5000:10s")
	flags.DurationVar(&f.Duration, "duration", f.Duration, "length of the measurement, unless --rate has steps")
	flags.StringSliceVar(&f.Baseline, "baseline", nil, "for comparison, first run the same load over raw TCP, stock Pyro5 or both: `rawtcp,pyro5`")
	flags.StringVar(&f.Control, "control", "", "serve the control object, which starts phases and stops the run, on `host:port`")
	flags.StringVar(&f.csv, "csv", "", "write the results of each interval to this CSV `file`")
}

// addShared adds the flags that run and capacity have in common.
func (f *runFlags) addShared(flags *pflag.FlagSet) {
	flags.StringVar(&f.scenario, "scenario", "", "YAML `file` with settings")
	flags.StringVar(&f.Name, "name", "", "name of the run in the report")
	flags.Var(&singleValue{text: &f.Call, remedy: "to mix several calls, write a script with a task for each"}, "call",
		"call `'OBJECT METHOD [ARG...]'` instead of a test server; ARG may contain {{counter}}, {{uuid}}, {{random:N}}, {{line:FILE}}")
	flags.BoolVar(&f.allText, "string", false, "send all arguments of --call as strings")
	flags.StringVar(&f.Spawn, "spawn", "", "processes to start, as `NAME=COUNT,...`.  These can be nodes (nodes=3), your own programs (bank=3,worker=2), test servers in Go (replicas=3) or stock Pyro5 (python=1), or a replicated counter (replicated=3, replicated-python=3)")
	flags.StringArrayVar(&f.Commands, "command", nil, "`NAME=COMMAND`: the shell command of a program named in --spawn; may be repeated")
	flags.StringArrayVar(&f.Next, "next", nil, "`NAME=COMMAND`: the shell command of a program's next version, which a rollout fault deploys; may be repeated")
	flags.StringArrayVar(&f.Ready, "ready", nil, "`NAME=URL`: an http, https or tcp URL that responds once the program is ready, for programs whose readiness the nodes cannot see; may be repeated")
	flags.DurationVar(&f.ReadyTimeout, "ready-timeout", 0, "how long to wait for a spawned program to become ready, each time it starts (default 1m)")
	flags.Var(&singleValue{text: &f.Setup, remedy: "join the commands with &&"}, "setup",
		"shell `command` that prepares the spawned nodes before the programs start, for example by creating a topic.  It gets the programs' variables, the identity setup, and --fault-timeout")
	flags.BoolVar(&f.Secure, "secure", false, "use mTLS between everything that --spawn starts, the script and the load generator, with the certificates of a temporary CA")
	flags.StringVar(&f.ACLFile, "acl-file", "", "`file` with ACL rules for the spawned cluster; implies --secure")
	flags.StringArrayVar(&f.Identities, "identity", nil, "`[NAME=]IDENTITY`: the name in the certificate of the program NAME or of setup (default: NAME), or without NAME= that of the script or --call (default: load); may be repeated")
	flags.BoolVar(&f.Replicated, "replicated", false, "TARGET is the test counter that \"loadtest serve --replicated\" serves, which records the calls in its state")
	flags.Var(&singleValue{text: &f.Work, remedy: "write a mix as one value, such as add=3,echo:1KiB=1"}, "work",
		"`workload`: add, echo:SIZE, oneway, read, publish[:SIZE], lookup, register, or a mix")
	flags.StringSliceVar(&f.Client, "client", nil, "client `libraries` that take turns making the calls: go, python-threads, python-asyncio (default: go)")
	flags.IntVar(&f.Callers, "callers", 0, "maximum `number` of calls or tasks in flight (default: 64 in a closed loop; otherwise what the highest rate needs if every call takes --timeout, up to 5000, or 250 for each Python process)")
	flags.IntVar(&f.Processes, "processes", 0, "`number` of Python processes that run the tasks of a script (default 1)")
	flags.BoolVar(&f.NoPin, "no-pin", false, "let the tasks of a script use all cores.  On Linux each process keeps them on one core of its own, which is faster unless they start programs or compute outside of Python")
	flags.IntVar(&f.Connections, "connections", 0, "maximum number of connections to each server; 0 means no limit")
	flags.DurationVar(&f.Warmup, "warmup", f.Warmup, "length of the warm-up, which is not measured")
	flags.DurationVar(&f.Silence, "silence-timeout", 0, "keepalive timeout, after which calls fail over (default 1s; 2s for publish)")
	flags.DurationVar(&f.Drain, "drain", f.Drain, "time limit for sending the backlog at the end of an open loop")
	flags.DurationVar(&f.Interval, "interval", 0, "length of the intervals in the report (default: chosen to give about 240 intervals)")
	flags.Uint64Var(&f.Seed, "seed", 0, "random seed for fault targets, the workload mix and {{random:N}} (default: random)")
	flags.BoolVar(&f.ViaRouter, "via-router", false, "call through the nodes' router, as stock clients do")
	flags.Var(env.Choice(&f.Pick, failover.PickerNames()...), "pick", "load-balancing policy: two-choices (the default) prefers less busy members, in-order picks the first healthy member, and stay keeps to one member until it fails")
	flags.BoolVar(&f.NoHedging, "no-hedging", false, "do not hedge slow calls of read-only methods")
	flags.Var(env.Choice(&f.Contract, loadtest.Contracts()...), "contract", "contract of the methods, which decides whether a call with an unknown outcome is retried")
	flags.Var(env.Choice(&f.Serializer, "serpent", "marshal", "json", "msgpack"), "serializer", "wire format (default: msgpack, or serpent with servers that lack it)")
	flags.StringArrayVar(&f.Fault, "fault", nil, "`fault` to inject, such as kill:replica@5s+2s; may be repeated")
	flags.StringArrayVar(&f.Spike, "spike", nil, "`RATE@WHEN+DURATION`: raise the rate for a while, such as 2000@10s+5s; may be repeated")
	flags.StringArrayVar(&f.FaultExec, "fault-exec", nil, "`[ACTION=]COMMAND` that injects faults into external processes, such as 'ssh {host} systemctl kill -s {signal} pyro'; may be repeated")
	flags.DurationVar(&f.FaultTimeout, "fault-timeout", f.FaultTimeout, "timeout for each --fault-exec command; a value above 30s also extends the time that a spawned program has to exit after SIGTERM")
	flags.BoolVar(&f.dryRun, "dry-run", false, "print what the faults would do to an external target, and exit")
	flags.DurationVar(&f.Settle, "settle", f.Settle, "how long the phase of a fault or spike continues after the fault or spike has ended")
	flags.Var(conditionsValue{&f.SLO}, "slo", "`conditions` that the run must meet, such as p99<5ms,errors<0.01%,twice=0,lost=0; may be repeated")
	flags.StringVar(&f.Python, "python", f.Python, "Python `program` (interpreter) that runs scripts, test servers and clients; install Pyro5 and pyro_cluster in it (stock test servers need only Pyro5)")
	flags.StringVar(&f.Logs, "logs", "", "`directory` in which to save the output of the script and of spawned processes")
	flags.StringVar(&f.json, "json", "", "write the report as JSON to this `file`")
	flags.StringVar(&f.html, "html", "", "write an HTML report with plots to this `file`")
	flags.StringVar(&f.junit, "junit", "", "write the verdicts as JUnit test cases to this `file`")
}

func (f *runFlags) run(e *env.Env, cmd *cobra.Command, args []string) error {
	cfg, err := f.config(e, cmd, args)
	outputs, outputErr := f.outputs()
	if err := refusal(err, outputErr); err != nil {
		return err
	}
	if f.dryRun {
		return dryRun(e, cmd, cfg)
	}
	ctx, abandon, release := untilAbandoned(cmd.Context())
	defer release()
	live := newLive(cmd.ErrOrStderr(), cfg, abandon)
	rep, err := loadtest.Run(ctx, cfg, live)
	live.end()
	if rep == nil {
		return loadtestError(err, cfg)
	}
	if err := errors.Join(err, outputs.save(rep)); err != nil {
		return err
	}
	release()
	if err := printReport(e, cmd.OutOrStdout(), rep); err != nil {
		return err
	}
	return missed(rep)
}

// refusal combines all errors that prevent a run, so that the user sees them at once.  Joined errors
// are listed separately.  Any error that is not a [env.Failure] counts as a usage error.
func refusal(errs ...error) error {
	var all []*env.Failure
	for _, err := range apart(errs) {
		f, ok := errors.AsType[*env.Failure](err)
		if !ok {
			f = &env.Failure{Code: env.ExitUsage, Err: err}
		}
		all = append(all, f)
	}
	switch len(all) {
	case 0:
		return nil
	case 1:
		return all[0]
	}
	highest, texts := env.ExitFailed, make([]string, len(all))
	for i, f := range all {
		texts[i] = fmt.Sprintf("(%d) %v", i+1, f)
		if f.Hint != "" {
			texts[i] += ": " + f.Hint
		}
		highest = max(highest, f.Code)
	}
	return env.Fail(highest, fmt.Errorf("%d things are wrong: %s", len(all), strings.Join(texts, "; ")), "")
}

// apart flattens errors, including those of [errors.Join].
func apart(errs []error) []error {
	var single []error
	for _, err := range errs {
		several, ok := err.(interface{ Unwrap() []error })
		switch {
		case err == nil:
		case ok && err.Error() == errors.Join(several.Unwrap()...).Error(): // a plain join, not fmt.Errorf with several %w
			single = append(single, apart(several.Unwrap())...)
		default:
			single = append(single, err)
		}
	}
	return single
}

// dryRun prints what the faults of a run would do.
func dryRun(e *env.Env, cmd *cobra.Command, cfg *loadtest.Config) error {
	steps, err := loadtest.DryRun(cmd.Context(), cfg)
	if err != nil {
		return loadtestError(err, cfg)
	}
	return e.Print(cmd.OutOrStdout(), steps, func(w io.Writer) {
		env.Row(w, "FAULT", "AT", "ON", "COMMAND")
		for _, s := range steps {
			on, command := s.Target, s.Command
			if s.OneOf > 1 {
				on += fmt.Sprintf(" (one of %d)", s.OneOf)
			}
			if command == "" {
				command = "(connections of this generator)"
			}
			env.Row(w, s.Fault, s.At, on, command)
		}
	})
}

// config merges the scenario and the flags, and checks the result.
func (f *runFlags) config(e *env.Env, cmd *cobra.Command, args []string) (*loadtest.Config, error) {
	f.NS, f.Timeout = e.Nodes, e.Timeout
	s := f.Settings
	if f.scenario != "" {
		s = loadtest.Defaults()
		s.NS, s.Timeout = f.NS, f.Timeout // these may come from a context, and the scenario overrides them
		if err := s.ReadScenario(f.scenario); err != nil {
			return nil, err
		}
		cmd.Flags().Visit(func(flag *pflag.Flag) { override(&s, &f.Settings, flag.Name) })
	}
	script, targets := splitScript(args)
	if script != "" {
		s.Script = script
	}
	if len(targets) == 1 {
		s.Target = targets[0]
	}
	if s.Script != "" && f.allText {
		return nil, errors.New("--string has no effect on a script, which makes its own calls: leave it out")
	}
	if s.Seed == 0 {
		s.Seed = loadtest.NewSeed()
	}
	parse := callFlags{allText: f.allText}
	secure := &e.Security
	if s.Spawn != "" || e.SecurityFor(s.AskedNodes()) != secure {
		secure = secure.WithoutContext(cmd.Flags())
	}
	var insecure error
	s.Nodes, insecure = secure.ProxyOptions()
	s.Objects = env.WithoutSecret(s.Nodes)
	s.PythonEnv = pythonEnv(secure)
	cfg, err := s.Config(parse.value)
	if err := errors.Join(f.checkDryRun(s), insecure, err); err != nil {
		return nil, err
	}
	if cfg.Program, err = os.Executable(); err != nil {
		return nil, env.Fail(env.ExitFailed, err, "")
	}
	cfg.Command = append([]string{"pyro-cluster"}, os.Args[1:]...)
	cfg.Version = programVersion()
	return cfg, nil
}

// pythonEnv returns the variables that give a Python client the same TLS files.  Empty values are
// set too, to mask inherited variables that a flag has overridden.  The secret file is left empty,
// because it may be a pipe that was already read: the client gets the secret itself.
func pythonEnv(s *env.Security) []string {
	return []string{
		"PCLUSTER_TLS_CA=" + s.CA, "PCLUSTER_TLS_CERT=" + s.Cert, "PCLUSTER_TLS_KEY=" + s.Key,
		fmt.Sprint("PCLUSTER_TLS_COMMON_NAME=", s.CommonName), "PCLUSTER_SECRET_FILE=",
	}
}

func (f *runFlags) checkDryRun(s loadtest.Settings) error {
	switch {
	case f.dryRun && s.Spawn != "":
		return errors.New("--dry-run is for external targets: leave out --spawn")
	case f.dryRun && len(s.Fault) == 0:
		return errors.New("--dry-run without --fault: there is nothing to show")
	}
	return nil
}

// override copies the named setting into s.  Flags, scenario keys and fields have the same names.
func override(s, from *loadtest.Settings, name string) {
	to, of := reflect.ValueOf(s).Elem(), reflect.ValueOf(from).Elem()
	for i := range to.NumField() {
		if to.Type().Field(i).Tag.Get("yaml") == name {
			to.Field(i).Set(of.Field(i))
		}
	}
}

// loadtestResult is the report of a run or of a capacity search.
type loadtestResult interface {
	Write(io.Writer) error
	WriteText(io.Writer) error
}

// printReport writes the report for people, or as JSON.
func printReport(e *env.Env, w io.Writer, rep loadtestResult) error {
	if e.IsJSON() {
		return rep.Write(w)
	}
	return rep.WriteText(w)
}

// missed returns the error of a run that missed its SLOs or checks.
func missed(rep *report.Report) error {
	if rep.OK {
		return nil
	}
	var texts []string
	for _, c := range rep.SLO {
		if !c.OK {
			texts = append(texts, fmt.Sprintf("%s is %s", c.Want, c.Got))
		}
	}
	problems := rep.Problems
	if len(texts) > 0 {
		problems = append([]string{"the SLO is missed: " + strings.Join(texts, ", ")}, problems...)
	}
	return env.Fail(env.ExitFailed, errors.New(strings.Join(problems, "; ")), "")
}

// loadtestError classifies the error of a run that could not start, or was aborted.
func loadtestError(err error, cfg *loadtest.Config) error {
	if cfg.ACLFile != "" && errors.Is(err, python.PermissionError) { // the cluster that could explain it is gone
		return env.Fail(env.ExitRefused, err, "change the rules of --acl-file, or choose another --identity")
	}
	if call, ok := errors.AsType[*failover.CallError](err); ok {
		code, hint := env.ClassifyUnreachable(env.RootCause(call), "--secret-file", env.HintServers)
		return env.Fail(code, fmt.Errorf("%s: %w", call.Method, env.Unreachable(call.Group, call)), hint)
	}
	if env.IsUnanswered(err) {
		code, hint := env.ClassifyUnreachable(err, "--secret-file", env.HintServers)
		return env.Fail(code, err, hint)
	}
	if e, ok := errors.AsType[*python.Exception](err); ok && e.Is(python.NamingError) {
		return env.NamingError(err, cfg.NS)
	}
	return err
}

func newLoadtestRawTCP(*env.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use: "rawtcp", Short: "Serve the raw TCP baseline; loadtest run starts it", Hidden: true, Args: env.Exactly(),
		Example: "  pyro-cluster loadtest rawtcp",
		RunE: func(cmd *cobra.Command, _ []string) error {
			ln, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				return err
			}
			fmt.Fprintln(cmd.OutOrStdout(), "serving", ln.Addr())
			return loadtest.ServeRawTCP(cmd.Context(), ln)
		},
	}
	return cmd
}

func readReports(paths []string) ([]*report.Report, error) {
	var reports []*report.Report
	var errs []error
	for _, path := range paths {
		rep, err := readReport(path)
		reports, errs = append(reports, rep), append(errs, err)
	}
	return reports, errors.Join(errs...)
}

func readReport(path string) (*report.Report, error) {
	const hint = `name a file that "loadtest run --json" wrote`
	f, err := os.Open(path)
	if err != nil {
		return nil, env.Fail(env.ExitFailed, err, hint)
	}
	defer f.Close()
	rep, err := report.Read(f)
	if err != nil {
		return nil, env.Fail(env.ExitDamaged, fmt.Errorf("%s: %w", path, err), hint)
	}
	return rep, nil
}

func newLoadtestMerge(*env.Env) *cobra.Command {
	f := &runFlags{}
	cmd := &cobra.Command{
		Use:   "merge A.json B.json...",
		Short: "Merge the reports of several load generators",
		Long: `merge combines the reports of several load generators that called the same target at the same time, with the same schedule. Call counts and
rates are summed, and latencies are merged exactly. If only one generator injected faults, its phases apply to all reports. Its SLO also applies
if the other generators have none. The reports are aligned using the clocks of the generators' machines.`,
		Example: `  pyro-cluster loadtest merge generator1.json generator2.json --json both.json --html both.html`,
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) < 2 {
				return env.UsageError(fmt.Errorf("got %s, want two reports or more", display.Count(len(args), "argument")), env.SeeHelp(cmd))
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			reports, err := readReports(args)
			outputs, outputErr := f.outputs()
			if err := refusal(err, outputErr); err != nil {
				return err
			}
			rep, err := report.Merge(reports...)
			if err != nil {
				return env.UsageError(err, "merge runs of the same load at the same time")
			}
			if err := errors.Join(outputs.save(rep), rep.WriteText(cmd.OutOrStdout())); err != nil {
				return err
			}
			return missed(rep)
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&f.json, "json", "", "write the merged report as JSON to this `file`")
	flags.StringVar(&f.csv, "csv", "", "write the merged results of each interval to this CSV `file`")
	flags.StringVar(&f.html, "html", "", "write an HTML report with plots to this `file`")
	flags.StringVar(&f.junit, "junit", "", "write the verdicts as JUnit test cases to this `file`")
	return env.Without(cmd, append(env.SecurityFlags, "ns", "output", "timeout")...)
}
