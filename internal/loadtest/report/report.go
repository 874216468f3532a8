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

// Report is the result of one run.
type Report struct {
	Schema  string    `json:"schema"`
	Run     string    `json:"run"`            // run id, which is part of each call id: 16 hexadecimal digits
	Name    string    `json:"name,omitempty"` // the scenario's name
	Started time.Time `json:"started"`
	// RecordingStarted is the moment from which the times within the run count.
	//
	// Stored data: reports of releases up to 0.7 lack it.
	RecordingStarted time.Time    `json:"recording_started,omitzero"`
	Command          []string     `json:"command"`
	Environment      Environment  `json:"environment"`
	Target           Target       `json:"target"`
	Load             Load         `json:"load"`
	Generator        Generator    `json:"generator"`
	Total            Phase        `json:"total"`
	Phases           []Phase      `json:"phases"`
	Stragglers       []Stragglers `json:"stragglers,omitempty"`
	Works            []Work       `json:"works"`
	Members          []Member     `json:"members"`
	Messages         []Message    `json:"messages"`           // the most frequent errors
	Attempts         *Attempts    `json:"attempts,omitempty"` // nil: they were not counted
	Faults           []Fault      `json:"faults"`
	Ledger           *Ledger      `json:"ledger,omitempty"`   // nil: the target has none
	Delivery         *Delivery    `json:"delivery,omitempty"` // nil unless the workload is publish
	Script           *Script      `json:"script,omitempty"`   // nil unless the workloads are the tasks of a script
	Baselines        []Baseline   `json:"baselines"`
	SLO              []Check      `json:"slo"`
	// DroppedSLO are the conditions that were not judged, because a later --slo replaced them.
	//
	// Stored data: only reports of releases up to 0.10 have them.
	DroppedSLO []string `json:"dropped_slo,omitempty"`
	// Problems are reasons to distrust all or part of the run: the generator missed its rate, a
	// ledger could not be read, or the run was cut short.
	Problems []string `json:"problems"`
	// Warnings say why the run proves less than it seems to.  They never fail it.
	Warnings []string `json:"warnings,omitempty"`
	CutShort bool     `json:"cut_short,omitempty"` // an error or a signal ended the load or the checks
	OK       bool     `json:"ok"`                  // every Check holds, and no problem fails the run
	// Stored data: reports of releases up to 0.8 lack FailedBy.
	FailedBy  []string   `json:"failed_by,omitempty"` // "slo", "errors", "spike", "rate" or "problem"
	Intervals []Interval `json:"intervals"`
}

// Environment describes the machine of the run.
type Environment struct {
	OS      string `json:"os"`      // GOOS, such as "linux"
	Kernel  string `json:"kernel"`  // empty if not known
	Arch    string `json:"arch"`    // GOARCH, such as "amd64"
	CPU     string `json:"cpu"`     // the model; empty if not known
	CPUs    int    `json:"cpus"`    // number of CPUs that this process may use
	Go      string `json:"go"`      // Go version
	Version string `json:"version"` // pyro-cluster version
	Python  string `json:"python,omitempty"`
}

// Target describes what was called.
type Target struct {
	Kind    string   `json:"kind"`               // "object", "group", "spawned" or "script"
	Name    string   `json:"name"`               // the target as the user gave it
	Members []string `json:"members"`            // URIs
	Proxied bool     `json:"proxied"`            // calls went through the fault-injecting proxy, which adds latency
	Secure  bool     `json:"secure,omitempty"`   // the spawned processes used mTLS
	ACLFile string   `json:"acl_file,omitempty"` // the rules of a spawned cluster
}

// Load describes the requested load.
type Load struct {
	Mode        string  `json:"mode"` // "closed" or "open"
	Callers     int     `json:"callers"`
	Connections int     `json:"connections"` // limit per member; 0 means unlimited
	Steps       []Step  `json:"steps"`       // empty for a closed loop
	DurationS   float64 `json:"duration_s"`
	WarmupS     float64 `json:"warmup_s"`
	SettleS     float64 `json:"settle_s"` // time after a fault's end that still belongs to it
	// TimeoutS is the timeout of a call.
	//
	// Stored data: it is 0 in reports of releases up to 0.10, whose latencies leave out the calls that timed out.
	TimeoutS   float64  `json:"timeout_s,omitempty"`
	Seed       uint64   `json:"seed"`
	Works      []string `json:"works"` // workloads with their weights, such as "add=3"
	Contract   string   `json:"contract"`
	Serializer string   `json:"serializer"`
	Generators int      `json:"generators"` // 1; more after a merge
	// Clients are the libraries that made the calls, such as "python-asyncio"; none means Go's.
	Clients []string `json:"clients,omitempty"`
	// From and To are the span in which all generators made load.
	//
	// Stored data: both are 0 in reports of releases up to 0.7.
	From float64 `json:"from_s,omitempty"`
	To   float64 `json:"to_s,omitempty"`
}

// Step is a constant rate for a duration.
type Step struct {
	Rate float64 `json:"rate"`
	ForS float64 `json:"for_s"`
}

// Generator reports how well the load generator kept up.
type Generator struct {
	Due    int64 `json:"due"`
	Begun  int64 `json:"begun"`
	Unsent int64 `json:"unsent"`
	Kept   bool  `json:"kept"` // the offered rate was sustained
	// Growth is how fast the backlog grew, in seconds of latency per second of load; 0 if it did not.
	Growth float64 `json:"backlog_growth"`
	Lag    Latency `json:"lag"` // how late calls began although a caller was free
	// CPUS is the CPU time that the generator's process used, warm-up included, and CPUFrac is its
	// share of all CPUs, 0 to 1.
	CPUS    float64 `json:"cpu_s"`
	CPUFrac float64 `json:"cpu_share"`
	// Saturated says that a Python process of a script could not keep up, so that rates and latencies are
	// the generator's, and only bounds for the target.
	Saturated bool `json:"saturated,omitempty"`
	// Waited counts the calls that found no free caller when they were due.  Their latency includes the wait.
	Waited int64 `json:"waited,omitempty"`
	// NeededCallers is the --callers that would have avoided those waits, with a margin.
	NeededCallers int `json:"needed_callers,omitempty"`
	// GrowingWork names a workload whose latency grew steadily although that of the whole mix did not.
	GrowingWork string `json:"growing_work,omitempty"`
}

// Counts are numbers of calls, and the latency of those that succeeded or timed out.
type Counts struct {
	Good    int64            `json:"good"`
	Errors  map[string]int64 `json:"errors"` // failed calls by kind
	Latency Latency          `json:"latency"`
	GapMS   float64          `json:"longest_gap_ms"` // longest wait of a caller for a successful reply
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
	Name string  `json:"name"`
	From float64 `json:"from_s"`
	To   float64 `json:"to_s"`
	Rate float64 `json:"rate"` // successful replies per second until the load ended, including those to warm-up calls
	Counts
	// FirstGoodMS is the time from the start of the phase to the end of the first successful call begun
	// in it; -1 if there was none.
	FirstGoodMS float64 `json:"first_good_ms"`
}

// Work is the result of one workload, over the whole run.
type Work struct {
	Name string  `json:"name"`
	Rate float64 `json:"rate"`
	Counts
	// Expected counts the good runs of a task that raised an exception declared by the script.
	Expected int64 `json:"expected,omitempty"`
	// Intervals are the workload's part of each interval of the run.  They are left out if the run has one
	// workload.
	Intervals []Interval `json:"intervals,omitempty"`
}

// Interval is a short span; all but those at the edge of a phase or of a fault's span are of equal length.
type Interval struct {
	From  float64 `json:"from_s"`
	To    float64 `json:"to_s"`
	Phase int     `json:"phase"` // index into Report.Phases
	Rate  float64 `json:"rate"`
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
	Spec     string   `json:"spec"`
	Round    int      `json:"round"`
	Targets  []string `json:"targets"`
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
	Target string  `json:"target"`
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
	Name string  `json:"name"`
	Rate float64 `json:"rate"`
	Counts
	// Each ratio is the run's first phase divided by this baseline.
	RateRatio float64 `json:"rate_ratio"`
	P50Ratio  float64 `json:"p50_ratio"`
	P99Ratio  float64 `json:"p99_ratio"`
}
