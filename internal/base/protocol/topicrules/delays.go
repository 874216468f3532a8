package topicrules

import (
	"fmt"
	"time"
)

// MaxDelay bounds the delay of an event.
const MaxDelay = 3650 * 24 * time.Hour

// CheckDelay returns an error unless a delay is from 0 to [MaxDelay].
func CheckDelay(delay time.Duration) error {
	if delay < 0 || delay > MaxDelay {
		return fmt.Errorf("delay: got %v, want 0 to %d days", delay, MaxDelay/(24*time.Hour))
	}
	return nil
}

// DelayTooLong explains why a topic with an age limit refuses a delay.
func DelayTooLong(age string) string {
	return fmt.Sprintf("the delay is longer than its retention of %s, which would drop the job before it is due", age)
}

// TooManyDelayed explains that a topic has reached its limit of delayed events.  If group is not empty, it
// explains the limit of that consumer group instead.
func TooManyDelayed(group string, limit int) string {
	if group == "" {
		return fmt.Sprintf("at most %d of its events can be delayed at a time: wait until some are due", limit)
	}
	return fmt.Sprintf("the group %q has too many unfinished jobs that were delayed, retried or requeued: let it catch up, or remove it", group)
}
