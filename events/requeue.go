package events

import "context"

// Requeued counts the dead letters that [Client.Requeue] has looked at.
type Requeued struct {
	Jobs    int // letters whose jobs were requeued
	Earlier int // letters that had been requeued before
	Old     int // letters of releases before 0.6, skipped because no id was given
}

// Requeue gives the jobs that are dead letters now back to the consumer group with that name, and to
// no other. Each comes once, with its message, ID and Key, and with fresh attempts. The letters stay
// in their topic. Repeating or interrupting the call neither duplicates nor loses a job.
//
// A job is requeued from its letter, so retention may already have dropped the original event. The
// dead-letter topic cannot be purged or removed until the requeued jobs are done.
//
// Unless id is empty, it selects the letter that has this ID, or the letters of the job that has it.
//
// Stored data: letters that releases before 0.6 have written are requeued only by their ID, since a
// program may have published them again.
//
// It retries until ctx ends. After an error, the result counts what was done until then.
func (c *Client) Requeue(ctx context.Context, topic, name, id string) (Requeued, error) {
	var total Requeued
	// The first call changes nothing. It fixes the range of letters, so that a job which dies again
	// meanwhile is not requeued again.
	var first, last uint64
	for {
		var page struct {
			First, Last            uint64
			Requeued, Skipped, Old int
		}
		if err := c.write(ctx, topic, "requeue_events", &page, name, id, first, last); err != nil {
			return total, err
		}
		total.Jobs += page.Requeued
		total.Earlier += page.Skipped
		total.Old += page.Old
		first, last = page.First, page.Last
		if first > last {
			return total, nil
		}
	}
}
