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
	cmd := env.NewGroup("loadtest", "Run load tests with fault injection",
		`loadtest generates load, injects faults on a schedule, and checks the result against a service level objective (SLO). It shows whether
a service stays correct and fast while its servers die. The guide is docs/operate/loadtest.md.`,
		newLoadtestRun(e), newLoadtestCapacity(e), newLoadtestServe(e), newLoadtestCompare(e), newLoadtestMerge(e), newLoadtestRawTCP(e), newLoadtestCounter(e))
	cmd.Example = `  pyro-cluster loadtest run --spawn nodes=3,replicas=3 --rate 200 --fault kill:leader@3s --slo lost=0`
	return cmd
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
		Long: `run generates load, injects faults, and prints a report. The load comes from the tasks of a Python script, from one method (--call), or
from built-in workloads (--work). --spawn starts the nodes and servers. Without it, TARGET names a running service, such as PYRONAME:bank.

The exit code is 1 if the run misses its SLO or its rate, gets a wrong answer, or has a failed call that no fault or condition excuses.
See docs/operate/loadtest.md for a guide, and docs/reference/loadtest.md for faults and SLOs.`,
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

  # a rolling restart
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
	flags.StringVar(&f.Rate, "rate", "", "run an open loop at this `rate` in calls per second, or in steps such as 1000:10s,5000:10s (default: a closed loop, in which each caller makes one call after another)")
	flags.DurationVar(&f.Duration, "duration", f.Duration, "length of the measurement, unless --rate has steps")
	flags.StringSliceVar(&f.Baseline, "baseline", nil, "for comparison, first run the same load over raw TCP, stock Pyro5 or both: `rawtcp,pyro5`")
	flags.StringVar(&f.Control, "control", "", "serve PYRO:loadtest.control on `host:port`, without authentication.  Its method phase(NAME) starts a phase and returns the results of the previous one, and stop() ends the load")
	flags.StringVar(&f.csv, "csv", "", "write the results of each interval to this CSV `file`")
}

// addShared adds the flags that run and capacity have in common.
func (f *runFlags) addShared(flags *pflag.FlagSet) {
	flags.StringVar(&f.scenario, "scenario", "", "YAML `file` with flag names as keys, and the key script.  Flags override it.  The keys fault, spike, command, next, ready, identity and baseline take lists.  It cannot set report files or the flags of a capacity search, and its paths count from the working directory")
	flags.StringVar(&f.Name, "name", "", "name of the run in the report")
	flags.Var(&singleValue{text: &f.Call, remedy: "to mix several calls, write a script with a task for each"}, "call",
		"call `'OBJECT METHOD [ARG...]'` instead of a test server; ARG may contain {{counter}}, {{uuid}}, {{random:N}}, {{line:FILE}}.  For literal braces, write {\\u007b in a JSON string")
	flags.BoolVar(&f.allText, "string", false, "send all arguments of --call as strings")
	flags.StringVar(&f.Spawn, "spawn", "", "processes to start, as `NAME=COUNT,...`.  These can be nodes (nodes=3), your own programs (bank=3,worker=2), test servers in Go (replicas=3) or stock Pyro5 (python=1), or a replicated counter (replicated=3, replicated-python=3).  The counter takes mode=primary or mode=active, and state=SIZE.  With library=pyro_cluster, the Python servers use pc.serve")
	flags.StringArrayVar(&f.Commands, "command", nil, "the shell command of a program named in --spawn, as `NAME=COMMAND`.  Here and in --ready, {copy} stands for the number of the instance, from 1; may be repeated")
	flags.StringArrayVar(&f.Next, "next", nil, "the `NAME=COMMAND` of a program's next version, which a rollout fault deploys; may be repeated")
	flags.StringArrayVar(&f.Ready, "ready", nil, "an http, https or tcp URL that responds once a program is ready, as `NAME=URL`.  Needed for a program that does not serve a group, replicated object or consumer group called NAME; may be repeated")
	flags.DurationVar(&f.ReadyTimeout, "ready-timeout", 0, "how long to wait for a spawned program to become ready, each time it starts (default 1m)")
	flags.Var(&singleValue{text: &f.Setup, remedy: "join the commands with &&"}, "setup",
		"shell `command` that prepares the spawned nodes before the programs start, for example by creating a topic.  It gets the programs' variables, the identity setup, and --fault-timeout")
	flags.BoolVar(&f.Secure, "secure", false, "use mTLS between everything that --spawn starts, the script and the load generator, with the certificates of a temporary CA.  The variables PCLUSTER_TLS_* and PYRO_SSL* name the files")
	flags.StringVar(&f.ACLFile, "acl-file", "", "`file` with ACL rules for the spawned cluster; implies --secure.  One rule is added, which allows lookup and subscribe to the identity pyro-cluster-loadtest")
	flags.StringArrayVar(&f.Identities, "identity", nil, "a name for a certificate, as `[NAME=]IDENTITY`.  NAME is a program or setup (default: NAME).  Without NAME=, it is for the script or --call (default: load); may be repeated")
	flags.BoolVar(&f.Replicated, "replicated", false, "TARGET is the test counter that \"loadtest serve --replicated\" serves, which records the calls in its state")
	flags.Var(&singleValue{text: &f.Work, remedy: "write a mix as one value, such as add=3,echo:1KiB=1"}, "work",
		"built-in `workload`: add, echo:SIZE or oneway for test servers, add or read for the replicated counter, lookup or register for the name server, or a weighted mix such as add=3,echo:1KiB=1.  publish[:SIZE] uses a temporary durable topic, and cannot be mixed")
	flags.StringSliceVar(&f.Client, "client", nil, "client `libraries` that take turns making the calls: go, python-threads, python-asyncio (default: go)")
	flags.IntVar(&f.Callers, "callers", 0, "maximum `number` of calls or tasks in flight (default: 64 in a closed loop or with a stock server; otherwise what the highest rate needs if every call takes --timeout, up to 5000, or 250 for each Python process)")
	flags.IntVar(&f.Processes, "processes", 0, "`number` of Python processes that run the tasks of a script (default 1)")
	flags.BoolVar(&f.NoPin, "no-pin", false, "let the tasks of a script use all cores.  On Linux each process keeps them on one core of its own, which is faster unless they start programs or compute outside of Python")
	flags.IntVar(&f.Connections, "connections", 0, "maximum number of connections to each server; 0 means no limit")
	flags.DurationVar(&f.Warmup, "warmup", f.Warmup, "length of the warm-up, which is not measured.  In a closed loop, make it longer than one call")
	flags.DurationVar(&f.Silence, "silence-timeout", 0, "keepalive timeout, after which calls fail over (default 1s; 2s for publish)")
	flags.DurationVar(&f.Drain, "drain", f.Drain, "time limit for sending the backlog at the end of an open loop")
	flags.DurationVar(&f.Interval, "interval", 0, "length of the intervals in the report (default: chosen to give about 240 intervals)")
	flags.Uint64Var(&f.Seed, "seed", 0, "random seed for fault targets, the workload mix, the tasks of a script and {{random:N}} (default: random)")
	flags.BoolVar(&f.ViaRouter, "via-router", false, "call through the nodes' router, as stock clients do")
	flags.Var(env.Choice(&f.Pick, failover.PickerNames()...), "pick", "load-balancing policy: two-choices (the default) prefers less busy members, in-order picks the first healthy member, and stay keeps to one member until it fails")
	flags.BoolVar(&f.NoHedging, "no-hedging", false, "do not hedge slow calls that may be retried.  Use it to compare the Go client with the Python clients, which do not hedge such calls")
	flags.Var(env.Choice(&f.Contract, loadtest.Contracts()...), "contract", "contract of the methods, which decides whether a call with an unknown outcome is retried")
	flags.Var(env.Choice(&f.Serializer, "serpent", "marshal", "json", "msgpack"), "serializer", "wire format (default: msgpack, or serpent with servers that lack it)")
	flags.StringArrayVar(&f.Fault, "fault", nil, "`fault` to inject, as KIND:TARGET@WHEN[+DURATION].  Append ,every=INTERVAL to repeat it, and ,delay=TIME for slow.  KIND is kill, stop, restart, pause, random, rollout, rollback, slow, half-open, partition, reset or cut.  TARGET is a program (bank), a process (bank2, node3), replica, replicas, primary, leader, follower, nodes, all, any, or the id of a member or node; may be repeated")
	flags.StringArrayVar(&f.Spike, "spike", nil, "raise the rate for a while, as `RATE@WHEN+DURATION`.  The load must continue for 3 s after the spike and --settle, and the service must recover; may be repeated")
	flags.StringArrayVar(&f.FaultExec, "fault-exec", nil, "`[ACTION=]COMMAND` that injects faults into external processes, such as 'ssh {host} systemctl kill -s {signal} pyro'.  It may also contain {port}, {name}, {kind} and {action}.  If it starts a server, use setsid and redirect the server's output, because a command that times out is killed with its process group; may be repeated")
	flags.DurationVar(&f.FaultTimeout, "fault-timeout", f.FaultTimeout, "timeout for each --fault-exec command; a value above 30s also extends the time that a spawned program has to exit after SIGTERM")
	flags.BoolVar(&f.dryRun, "dry-run", false, "print what the faults would do to an external target, and exit")
	flags.DurationVar(&f.Settle, "settle", f.Settle, "how long the phase of a fault or spike continues after the fault or spike has ended")
	flags.Var(conditionsValue{&f.SLO}, "slo", "`conditions` that the run must meet, such as p99<5ms,errors<0.01%.  The metrics are p50, p90, p95, p99, p99.9, p99.99, max, errors, rate, gap, recovery, twice, lost, phantom, delivery-p50, delivery-p99 and delivery-max.  p95{pay} limits one task, and p99[before] one phase; may be repeated")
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
	var problems []string
	if len(texts) > 0 {
		problems = append(problems, "the SLO is missed: "+strings.Join(texts, ", "))
	}
	for _, problem := range rep.Problems {
		problems = append(problems, loadtest.WithoutLogs(problem))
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
		Long: `merge adds up the reports of several load generators that called the same target at the same time, with the same schedule, and evaluates
the SLO on the sum. It aligns the reports by the clocks of the generators' machines.

Let only one generator inject faults: its phases and its SLO then apply to all reports. With --spike, start that generator first, and make
--settle long enough to cover the later start of the others.`,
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
