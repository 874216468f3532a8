// Package fault injects faults on a schedule.  It decides when and which; an [Injector] carries
// them out.
package fault

import (
	"context"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
)

// Kind is a kind of fault.
type Kind string

// The kinds of faults.
const (
	Kill      Kind = "kill"      // SIGKILL; started again after Duration, if there is one
	Pause     Kind = "pause"     // SIGSTOP, and SIGCONT after Duration
	Stop      Kind = "stop"      // SIGTERM; started again after Duration, if there is one
	Restart   Kind = "restart"   // SIGTERM, and started again at once
	Slow      Kind = "slow"      // each message to and from the target waits, for Duration
	HalfOpen  Kind = "half-open" // what is sent on the open connections of the target vanishes, for Duration
	Reset     Kind = "reset"     // the open connections of the target are reset
	Cut       Kind = "cut"       // a message to or from the target is truncated, and the connection reset
	Partition Kind = "partition" // nothing reaches or leaves the target, for Duration
	Random    Kind = "random"    // Kill or Pause, for up to Duration, and one at a time; see [Run]
	Rollout   Kind = "rollout"   // one target after the other is stopped, and started in its next version
	Rollback  Kind = "rollback"  // like Rollout, with the first version
)

// traits are the properties of a kind of fault.
type traits struct {
	kind   Kind
	onLink bool
	length need
}

// need is whether a kind takes a Duration.
type need int

const (
	never  need = iota // the fault is instantaneous, or takes as long as it needs
	maybe              // without a Duration the fault is permanent
	always             // a permanent fault would leave nothing to measure
)

// kinds lists all kinds, in the order in which messages show them.
var kinds = []traits{
	{Kill, false, maybe},
	{Pause, false, always},
	{Stop, false, maybe},
	{Restart, false, never},
	{Slow, true, always},
	{HalfOpen, true, always},
	{Reset, true, never},
	{Cut, true, never},
	{Partition, true, always},
	{Random, false, always},
	{Rollout, false, never},
	{Rollback, false, never},
}

func (k Kind) traits() (traits, bool) {
	i := slices.IndexFunc(kinds, func(t traits) bool { return t.kind == k })
	if i < 0 {
		return traits{}, false
	}
	return kinds[i], true
}

// OnLink reports whether this is a network fault, which needs a proxy in front of the target,
// rather than a process fault.
func (k Kind) OnLink() bool {
	t, _ := k.traits()
	return t.onLink
}

// IsRolling reports whether this is a rollout or a rollback, which takes its targets one at a time.
func (k Kind) IsRolling() bool { return k == Rollout || k == Rollback }

// targetWords are the keywords for targets.  targetPrefixes begin numbered names, such as node3.
var (
	targetWords    = []string{"replica", "leader", "follower", "replicas", "nodes", "all"}
	targetPrefixes = []string{"replica", "python", "node"}
)

// maxTargetDigits ensures that the number in a name fits a 32-bit int.
const maxTargetDigits = 9

// IsWord reports whether target is one of the keywords for targets: replica, leader, follower (one,
// chosen at random), replicas, nodes, all (everything), or a numbered one: replica2, python1,
// node3.  Any other target is a name that only the [Injector] knows.
func IsWord(target string) bool {
	if slices.Contains(targetWords, target) {
		return true
	}
	return slices.ContainsFunc(targetPrefixes, func(prefix string) bool {
		number, ok := strings.CutPrefix(target, prefix)
		n, err := strconv.ParseUint(number, 10, 64)
		return ok && err == nil && n > 0 && number[0] != '0' && len(number) <= maxTargetDigits
	})
}

// Words lists the words of [IsWord], for error texts.
func Words() string {
	return strings.Join(targetWords, ", ") + ", or one by its name: replica1, python1, node1, …"
}

// maxNameBytes bounds the name of a target.
const maxNameBytes = 255

// isName reports whether target can be a name: letters, digits, and the signs of a URI such as
// PYRO:shop@[::1]:7000.
func isName(target string) bool {
	return len(target) <= maxNameBytes && !strings.ContainsFunc(target, func(r rune) bool {
		return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("._-:@[]", r)
	})
}

// Injector injects faults.  Its methods, and the functions that Inject returns, are called
// concurrently: faults overlap, and a fault with several targets is injected into all of them at
// once, unless it is a rollout or rollback.
type Injector interface {
	// Resolve returns the names of the current targets of a fault: at least one, or an error.  rng
	// makes any random choice, and belongs to this call alone.
	Resolve(ctx context.Context, s Spec, rng *rand.Rand) ([]string, error)
	// Inject injects a fault into the named target, and returns when it is in effect.  undo, which
	// is nil if there is nothing to undo, heals the fault and returns when the target has
	// recovered: a restarted process serves again.  Both return soon after their ctx has ended, or
	// have their own timeout: a command that restarts a process on another machine should not be
	// interrupted.
	Inject(ctx context.Context, s Spec, target string) (undo func(context.Context) error, err error)
}

// Event reports that a fault was injected or healed.
type Event struct {
	Spec    Spec
	Round   int           // number of the repetition, from 1
	Targets []string      // names of the intended targets, even if the injection failed for some
	Healed  bool          // the fault has been undone; otherwise it has been applied
	Took    time.Duration // time taken to inject or undo the fault
	Err     error         // why injecting or undoing failed
}
