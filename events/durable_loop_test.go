package events

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

// worker joins the group g of the topic t.
func worker(t *testing.T, c *Client, o DurableOptions) *DurableSubscription {
	t.Helper()
	o.From = 1
	s, err := c.SubscribeDurable(t.Context(), "t", "g", o)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// nextWithin returns the next event, or false if none comes within the limit.
func nextWithin(t *testing.T, s *DurableSubscription, limit time.Duration) (Event, bool) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	e, err := s.Next(ctx)
	if err != nil && !errors.Is(err, context.DeadlineExceeded) {
		t.Fatal(err)
	}
	return e, err == nil
}

func TestAllHoldsAJob(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name    string
		ackWait time.Duration
		extend  time.Duration // when the body calls Extend; zero for never
		body    time.Duration // when the body ends without an acknowledgement; zero for never
		want    time.Duration // when another worker gets the job
	}{
		{name: "for an hour", want: time.Hour},
		{name: "for an hour after Extend", extend: 10 * time.Minute, want: 70 * time.Minute},
		{name: "until the body ends", body: 5 * time.Minute, want: 5*time.Minute + defaultAckWait},
		{name: "not with AckWait", ackWait: defaultAckWait, want: defaultAckWait},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, _ := startBroker(t)
				mustAppend(t, c, NewEvent{Message: 1})
				busy, other := worker(t, c, DurableOptions{AckWait: test.ackWait}), worker(t, c, DurableOptions{})
				start := time.Now()
				var taken bool
				for job := range busy.All(t.Context()) {
					if test.extend > 0 {
						time.Sleep(test.extend)
						if err := busy.Extend(t.Context(), job); err != nil {
							t.Fatal(err)
						}
					}
					limit := 2 * time.Hour
					if test.body > 0 {
						limit = test.body
					}
					_, taken = nextWithin(t, other, limit)
					break
				}
				if !taken {
					nextWithin(t, other, time.Hour)
				}
				if got := time.Since(start); got < test.want || got > test.want+15*time.Second {
					t.Errorf("another worker got the job after %v, want %v", got, test.want)
				}
			})
		})
	}
}
