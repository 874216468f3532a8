// Package delays holds the rules for delayed events that the event broker and the conductor share.
package delays

import (
	"fmt"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/versions"
)

// Max bounds the delay of an event.
const Max = 3650 * 24 * time.Hour

// NeedUpgrade says why a cluster below log format 8 refuses a call.
const NeedUpgrade = "delaying, rejecting and requeueing jobs needs log format 8, and so release 0.6 or later on all nodes: upgrade them" + versions.EndHold

// Check returns an error unless a delay is from 0 to [Max].
func Check(delay time.Duration) error {
	if delay < 0 || delay > Max {
		return fmt.Errorf("delay: got %v, want 0 to %d days", delay, Max/(24*time.Hour))
	}
	return nil
}

// TooLong explains why a topic with an age limit refuses a delay.
func TooLong(age string) string {
	return fmt.Sprintf("the delay is longer than its retention of %s, which would drop the job before it is due", age)
}

// TooMany explains that a topic has reached its limit of delayed events.  If group is not empty, it
// explains the limit of that consumer group instead.
func TooMany(group string, limit int) string {
	if group == "" {
		return fmt.Sprintf("at most %d of its events can be delayed at a time: wait until some are due", limit)
	}
	return fmt.Sprintf("the group %q has too many unfinished jobs that were delayed, retried or requeued: let it catch up, or remove it", group)
}
