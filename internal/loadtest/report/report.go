// Package report holds the result of a load test: a [Report], which is stored as JSON with a
// versioned schema.  It renders a report as a text table, CSV or a self-contained HTML page,
// compares two reports, and merges those of several generators.
//
// Times within a run are seconds since the start of recording, latencies are microseconds, and
// rates are per second.
package report

import (
	"math"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/ledger"
)

// Schema is the version of the JSON.  Fields may be added without a change of it.
const Schema = "pyro-cluster/loadtest/1"

// Report is the result of one run.  Its recording begins when the warm-up ends.  A call counts in the phase
// and the interval in which it ended.  No list is null in the JSON.
type Report struct {
	Schema  string    `json:"schema"`         // version of the format: the constant Schema
	Run     string    `json:"run"`            // run id, which is part of each call id: 16 hexadecimal digits
	Name    string    `json:"name,omitempty"` // the scenario's name
	Started time.Time `json:"started"`        // when the command started, in UTC
	// RecordingStarted is the moment from which the times within the run count.
	//
	// Stored data: reports of releases up to 0.7 lack it.
	RecordingStarted time.Time    `json:"recording_started,omitzero"`
	Command          []string     `json:"command"`              // the command line
	Environment      Environment  `json:"environment"`          // the generator's machine and software
	Target           Target       `json:"target"`               // what was tested
	Load             Load         `json:"load"`                 // the settings of the load
	Generator        Generator    `json:"generator"`            // how well the generator kept up
	Total            Phase        `json:"total"`                // the results of the whole run
	Phases           []Phase      `json:"phases"`               // the phases before, during and after each fault, in order
	Stragglers       []Stragglers `json:"stragglers,omitempty"` // the calls in flight at the end of each phase
	Works            []Work       `json:"works"`                // the results of each workload or task
	Members          []Member     `json:"members"`              // the attempts at each server
	Messages         []Message    `json:"messages"`             // the ten most frequent error messages
	Attempts         *Attempts    `json:"attempts,omitempty"`   // retries and hedges; nil for scripts and for the workload publish
	Faults           []Fault      `json:"faults"`               // the injected faults and the spikes
	Ledger           *Ledger      `json:"ledger,omitempty"`     // lost and duplicated calls; nil if the target has no ledger
	Delivery         *Delivery    `json:"delivery,omitempty"`   // nil unless the workload is publish
	Script           *Script      `json:"script,omitempty"`     // nil unless the workloads are the tasks of a script
	Baselines        []Baseline   `json:"baselines"`            // the reference runs of --baseline
	SLO              []Check      `json:"slo"`                  // the verdict on each condition
	// DroppedSLO are the conditions that were not judged, because a later --slo replaced them.
	//
	// Stored data: only reports of releases up to 0.10 have them.
	DroppedSLO []string `json:"dropped_slo,omitempty"`
	// Problems say what went wrong.  Some fail the run, such as a failed check or a lost call.  Others only
	// make its figures unreliable, such as a saturated generator.
	Problems []string `json:"problems"`
	// Warnings say why the run proves less than it seems to.  They never fail it.
	Warnings []string `json:"warnings,omitempty"`
	CutShort bool     `json:"cut_short,omitempty"` // an error or a signal ended the load or the checks
	OK       bool     `json:"ok"`                  // every Check holds, and no problem fails the run
	// FailedBy are the reasons why OK is false: "slo", "errors" (no condition covers some failed calls), "spike"
	// (the service did not recover), "rate" (it was not sustained), or "problem" (any other).
	//
	// Stored data: reports of releases up to 0.8 lack it, and a merge of those can have "unknown".
	FailedBy  []string   `json:"failed_by,omitempty"`
	Intervals []Interval `json:"intervals"` // the results as a time series
}

// Environment describes the machine of the run.
type Environment struct {
	OS      string `json:"os"`               // GOOS, such as "linux"
	Kernel  string `json:"kernel"`           // empty if not known
	Arch    string `json:"arch"`             // GOARCH, such as "amd64"
	CPU     string `json:"cpu"`              // the model; empty if not known
	CPUs    int    `json:"cpus"`             // number of CPUs that this process may use
	Go      string `json:"go"`               // Go version
	Version string `json:"version"`          // pyro-cluster version
	Python  string `json:"python,omitempty"` // versions of Python and Pyro5, if the run started a Python process
}

// Target describes what was called.
type Target struct {
	Kind    string   `json:"kind"`               // "spawned" with --spawn; otherwise "script", "object" or "group"
	Name    string   `json:"name"`               // the target as the user gave it
	Members []string `json:"members"`            // the members' URIs
	Proxied bool     `json:"proxied"`            // calls went through the fault-injecting proxy, which adds latency
	Secure  bool     `json:"secure,omitempty"`   // the spawned processes used mTLS
	ACLFile string   `json:"acl_file,omitempty"` // the rules of a spawned cluster
}

// Load describes the requested load.
type Load struct {
	Mode        string  `json:"mode"`        // "closed" or "open"
	Callers     int     `json:"callers"`     // maximum number of calls in flight
	Connections int     `json:"connections"` // limit per member; 0 means unlimited
	Steps       []Step  `json:"steps"`       // the rates, with each spike as a step; empty for a closed loop
	DurationS   float64 `json:"duration_s"`  // planned length of the load; the recording lasts until the last call has ended
	WarmupS     float64 `json:"warmup_s"`    // length of the warm-up
	SettleS     float64 `json:"settle_s"`    // time after a fault's end that still belongs to it
	// TimeoutS is the timeout of a call.
	//
	// Stored data: it is 0 in reports of releases up to 0.10, whose latencies leave out the calls that timed out.
	TimeoutS   float64  `json:"timeout_s,omitempty"`
	Seed       uint64   `json:"seed"`       // seed of the random choices
	Works      []string `json:"works"`      // workloads with their weights, such as "add=3"
	Contract   string   `json:"contract"`   // the value of --contract; empty for a script
	Serializer string   `json:"serializer"` // the value of --serializer; empty if the proxies chose it
	Generators int      `json:"generators"` // 1; more after a merge
	// Clients are the libraries that made the calls, such as "python-asyncio"; none means Go's.
	Clients []string `json:"clients,omitempty"`
	// From and To are the span in which all generators made load.
	//
	// Stored data: both are 0 in reports of releases up to 0.7.
	From float64 `json:"from_s,omitempty"`
	To   float64 `json:"to_s,omitempty"` // when the first generator ended its load
}

// Step is a constant rate for a duration.
type Step struct {
	Rate float64 `json:"rate"`  // calls per second
	ForS float64 `json:"for_s"` // length of the step
}

// Generator reports how well the load generator kept up.
type Generator struct {
	Due    int64 `json:"due"`    // calls that were due; in a closed loop, calls that started
	Begun  int64 `json:"begun"`  // due calls that had started by the end of the load
	Unsent int64 `json:"unsent"` // due calls that never started
	Kept   bool  `json:"kept"`   // the rate was sustained: Begun is at least 99 % of Due, and Growth is 0
	// Growth is how fast the backlog grew, in seconds of latency per second of load; 0 if it did not.
	Growth float64 `json:"backlog_growth"`
	Lag    Latency `json:"lag"` // how late calls began although a caller was free
	// CPUS is the CPU time that the generator's process used, warm-up included.
	CPUS    float64 `json:"cpu_s"`
	CPUFrac float64 `json:"cpu_share"` // CPUS as a share of the time of all CPUs, 0 to 1
	// Saturated says that a Python process of a script could not keep up, so that rates and latencies are
	// the generator's, and only bounds for the target.
	Saturated bool `json:"saturated,omitempty"`
	// Waited counts the calls that found no free caller when they were due.  Their latency includes the wait.
	Waited int64 `json:"waited,omitempty"`
	// NeededCallers is the --callers that would have avoided those waits, with a margin.
	NeededCallers int `json:"needed_callers,omitempty"`
	// NeedsRoom says that a server may refuse the connections of more callers, or has already refused some.
	NeedsRoom bool `json:"needs_room,omitempty"`
	// GrowingWork names a workload whose latency grew steadily although that of the whole mix did not.
	GrowingWork string `json:"growing_work,omitempty"`
}

// CallersProviso is the text that follows any advice to raise --callers.  It is empty if the servers have room for them.
func (g Generator) CallersProviso() string {
	if !g.NeedsRoom {
		return ""
	}
	return ", but first let the servers admit that many connections (PYRO_THREADPOOL_SIZE in stock Pyro5)"
}

// Counts are numbers of calls, and their latency.  A call of the warm-up that fails during the recording
// counts only in a closed loop, where it has blocked its caller and no other call would show the failure.
type Counts struct {
	Good    int64            `json:"good"`    // successful calls
	Errors  map[string]int64 `json:"errors"`  // failed calls by kind
	Latency Latency          `json:"latency"` // latency of the calls that succeeded or timed out
	// GapMS is the longest wait for a successful reply.  A gap begins when a call is due, and lasts through
	// failed calls.  In a closed loop only a reply to the same caller ends it, and in an open loop any reply does.
	GapMS float64 `json:"longest_gap_ms"`
}

// Failed is the number of failed calls.
func (c Counts) Failed() int64 {
	var n int64
	for _, k := range c.Errors {
		n += k
	}
	return n
}

// ended is the number of calls that ended, one way or the other.
func (c Counts) ended() int64 { return c.Good + c.Failed() }

// Phase is a span before, during or after a fault.
type Phase struct {
	Name string  `json:"name"`   // the name, such as "during kill:replica"
	From float64 `json:"from_s"` // start of the phase
	To   float64 `json:"to_s"`   // end of the phase
	Rate float64 `json:"rate"`   // successful replies per second until the load ended, including those to warm-up calls
	Counts
	// FirstGoodMS is the time from the start of the phase to the end of the first successful call begun
	// in it; -1 if there was none.
	FirstGoodMS float64 `json:"first_good_ms"`
}

// Work is the result of one workload, over the whole run.
type Work struct {
	Name string  `json:"name"` // name of the workload, such as "echo:1KiB", or of the task
	Rate float64 `json:"rate"` // successful calls per second until the load ended
	Counts
	// Expected counts the good runs of a task that raised an exception declared by the script.
	Expected int64 `json:"expected,omitempty"`
	// Intervals are the workload's part of each interval of the run.  They are left out if the run has one
	// workload.
	Intervals []Interval `json:"intervals,omitempty"`
}

// Interval is a short span; all but those at the edge of a phase or of a fault's span are of equal length.
type Interval struct {
	From  float64 `json:"from_s"` // start of the interval
	To    float64 `json:"to_s"`   // end of the interval
	Phase int     `json:"phase"`  // index into Report.Phases
	Rate  float64 `json:"rate"`   // successful calls per second
	Counts
	// LastFailedDue is the latest time at which one of the failed calls was due.
	//
	// Stored data: it is 0 in reports of releases up to 0.10.
	LastFailedDue float64 `json:"last_failed_due_s,omitempty"`
	// OpenGapMS is the whole length of the longest gap that was open at To.  It is nil unless a phase or
	// the span of a fault ends there.  Merged reports lack it.
	//
	// Stored data: so do those of releases up to 0.8.
	OpenGapMS *float64 `json:"open_gap_ms,omitempty"`
}

// replies is the number of successful calls that ended in the interval.  Unlike Good it includes
// those that were due in the warm-up, and none that a merge has added from outside of the recording.
func (v Interval) replies() int64 {
	if v.Rate == 0 { // an interval without length has no rate
		return v.Good
	}
	return int64(math.Round(v.Rate * (v.To - v.From)))
}

func (v Interval) middle() float64 { return (v.From + v.To) / 2 }

// Fault is a fault that was injected, or a spike of the load, whose Spec is such as "spike@10s+5s".
type Fault struct {
	Spec     string   `json:"spec"`         // the fault as given in --fault
	Round    int      `json:"round"`        // number of the repetition or of the spike, from 1
	Targets  []string `json:"targets"`      // names of the affected processes; empty for a spike
	At       float64  `json:"at_s"`         // when the injection began
	Healed   float64  `json:"healed_s"`     // when it was undone; -1: never
	TookMS   float64  `json:"took_ms"`      // time taken to inject the fault
	HealedMS float64  `json:"heal_took_ms"` // time taken to undo the fault
	// RecoveryMS is the recovery time, see [Report.MeasureRecovery].  It is 0 if the fault had no
	// visible effect, -1 if the run ended first, and nil if it was not measured.
	RecoveryMS *float64 `json:"recovery_ms,omitempty"`
	// Unrecovered are the workloads of a mix that were not answered normally again.
	Unrecovered []string `json:"unrecovered,omitempty"`
	// Replacements are the steps of a rollout or rollback of spawned processes.
	Replacements []Replacement `json:"replacements,omitempty"`
	// Settled is the end of the fault's span, which begins at At.
	//
	// Stored data: it is 0 in reports of releases up to 0.7.
	Settled float64 `json:"settled_s,omitempty"`
	// Stragglers are the calls that outlasted the span, if that ended within a phase.
	Stragglers []Stragglers `json:"stragglers,omitempty"`
}

// Replacement is one step of a rollout or rollback, which replaces one process.
type Replacement struct {
	Target string  `json:"target"`  // name of the process
	At     float64 `json:"at_s"`    // when the old process was asked to stop
	Ready  float64 `json:"ready_s"` // when the new process was ready; -1: never
}

// Delivery describes the events that the subscriber of a durable topic received.
type Delivery struct {
	Latency     Latency `json:"latency"`     // time from when a publish was due to the event's first delivery
	Redelivered int64   `json:"redelivered"` // number of repeated deliveries, which at-least-once permits
}

// Ledger is the verdict of [ledger.Journal.Judge].
type Ledger struct {
	ledger.Verdict
	Complete bool `json:"complete"` // false if a ledger was not fully read, so Lost may be too high and Twice too low
}

// Baseline is the result of a reference implementation, under the same load on the same machine.
type Baseline struct {
	Name string  `json:"name"` // "rawtcp" or "pyro5"
	Rate float64 `json:"rate"` // successful calls per second
	Counts
	RateRatio float64 `json:"rate_ratio"` // the rate of the run's first phase, divided by Rate
	P50Ratio  float64 `json:"p50_ratio"`  // the same ratio for p50
	P99Ratio  float64 `json:"p99_ratio"`  // the same ratio for p99
}
