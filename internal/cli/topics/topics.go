// Package topics has the command "events" and its subcommands.
package topics

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/display"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/escape"
)

const help = `events publishes events to topics, and prints the events that others publish.  Every node runs an event server, and an event published on one
node reaches the subscribers on all nodes.

"events create" makes a topic durable, and "pub" stores events in it.  A quorum of the nodes has each event on disk before "pub" returns, and
the event is delivered to each durable (named) subscription until it is acknowledged.  "pub --live" needs no durable topic.  Its event is
delivered at most once, and only to clients that are subscribed at that moment.  See docs/guide/events.md.`

// Command returns the command "events".
func Command(e *env.Env) *cobra.Command {
	cmd := env.NewGroup("events", "Publish and subscribe to events; inspect jobs and dead letters", help,
		newCreate(e), newPub(e), newSub(e), newReplay(e), newInfo(e), newRequeue(e), newPurge(e), newRemove(e), newList(e))
	cmd.SuggestFor = []string{"jobs", "queue", "topics"}
	return cmd
}

func newCreate(e *env.Env) *cobra.Command {
	var keep, maxBytes string
	var maxEvents int64
	var replaces bool
	cmd := &cobra.Command{
		Use:   "create TOPIC",
		Short: "Make a topic durable, or change its retention",
		Long: `create makes a topic durable: from then on every node stores all its events. When a retention limit is exceeded, the
oldest events are dropped. If the topic is already durable, the command leaves it as it is. It then fails if you give other
limits than the topic has, unless you add --replace.`,
		Example: `  pyro-cluster events create orders --keep 7d --max-bytes 10GiB
  pyro-cluster events create temperatures --max-events 1000
  pyro-cluster events create orders --keep 30d --max-bytes 10GiB --replace`,
		Args: env.Exactly("TOPIC"),
		RunE: func(cmd *cobra.Command, args []string) error {
			o := events.TopicOptions{MaxEvents: maxEvents}
			var err error
			if o.Keep, err = parseAge(keep); err != nil {
				return env.UsageError(fmt.Errorf("--keep: %w", err), "write it as 90s, 36h or 7d")
			}
			if o.MaxBytes, err = env.ParseSize(maxBytes); err != nil {
				return env.UsageError(fmt.Errorf("--max-bytes: %w", err), "write it as 500MB or 10GiB")
			}
			if maxEvents < 0 {
				return env.UsageError(fmt.Errorf("--max-events is %d", maxEvents), "give a number of events, or 0 for no limit")
			}
			return call(e, cmd, func(ctx context.Context, c *events.Client) error {
				hasLimits := slices.ContainsFunc([]string{"keep", "max-bytes", "max-events"}, cmd.Flags().Changed)
				outcome, err := create(ctx, c, args[0], o, hasLimits, replaces)
				if err != nil {
					return err
				}
				return e.Print(cmd.OutOrStdout(), map[string]string{"created": args[0]}, func(w io.Writer) { fmt.Fprintln(w, outcome) })
			})
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&keep, "keep", "0", "maximum `age` of the stored events, such as 7d; 0 keeps them forever")
	flags.StringVar(&maxBytes, "max-bytes", "0", "maximum `size` of the topic on each node's disk, such as 10GiB; 0 means no limit")
	flags.Int64Var(&maxEvents, "max-events", 0, "maximum `number` of stored events; 0 means no limit")
	flags.BoolVar(&replaces, "replace", false, "replace all limits of an existing topic: one that you leave out is removed, and a lower one drops events at once")
	return cmd
}

// create creates a topic, and returns the line that says what has happened.  hasLimits
// means that the command names limits, if only as zeros.
func create(ctx context.Context, c *events.Client, topic string, o events.TopicOptions, hasLimits, replaces bool) (outcome string, err error) {
	before, err := c.TopicStatus(ctx, topic)
	switch {
	case errors.Is(err, events.ErrUnknownTopic):
		outcome = "created " + env.Printable(topic)
	case errors.Is(err, python.PermissionError): // creating needs no right to read
		outcome = env.Printable(topic) + " exists now. You may not read it, so it is unknown whether it is new"
	case err != nil:
		return "", err
	case replaces:
		outcome = "replaced the limits of " + env.Printable(topic)
	default:
		outcome = env.Printable(topic) + " exists already"
	}
	if replaces {
		return outcome, c.ReplaceTopicOptions(ctx, topic, o)
	}
	// The nodes take limits of zero for limits that were left out, and would accept them.
	before.Settings = ""
	if hasLimits && o == (events.TopicOptions{}) && before.TopicOptions != o {
		return "", env.Fail(env.ExitFailed, fmt.Errorf("topic %q has the limits --keep %s --max-bytes %d --max-events %d, and you have asked for none",
			topic, cmp.Or(formatAge(before.Keep), "0"), before.MaxBytes, before.MaxEvents), "add --replace to remove them")
	}
	return outcome, c.CreateTopic(ctx, topic, o)
}

// call runs f with a client, for at most --timeout.
func call(e *env.Env, cmd *cobra.Command, f func(ctx context.Context, c *events.Client) error) error {
	ctx, cancel, err := e.Context(cmd)
	if err != nil {
		return err
	}
	defer cancel()
	return e.WithEvents(ctx, f)
}

func printDone(e *env.Env, cmd *cobra.Command, what, name string) error {
	return e.Print(cmd.OutOrStdout(), map[string]string{what: name}, func(w io.Writer) { escape.Fprintf(w, "%s %s\n", what, env.Printable(name)) })
}

// status is a durable topic as it is printed.
type status struct {
	Topic string `json:"topic"`
	// Keep has the format of --keep.  An empty Keep, or a zero MaxBytes or MaxEvents, means no
	// limit.
	Keep          string         `json:"keep"`
	MaxBytes      int64          `json:"max_bytes"`
	MaxEvents     int64          `json:"max_events"`
	First         uint64         `json:"first"`
	Last          uint64         `json:"last"`
	Events        uint64         `json:"events"`
	Bytes         int64          `json:"bytes"`
	Subscriptions []subscription `json:"subscriptions"`
	Problems      []problem      `json:"problems,omitempty"`
}

type subscription struct {
	Name     string `json:"name"`
	Next     uint64 `json:"next"`
	Pending  uint64 `json:"pending"`
	Callback string `json:"callback"`
	Tries    int    `json:"tries"`
	Dead     string `json:"dead"`

	Callbacks int     `json:"callbacks,omitempty"`
	Timeout   float64 `json:"timeout,omitempty"` // seconds

	Waiting     uint64 `json:"waiting"`
	DeadLetters uint64 `json:"dead_letters"`
}

type problem struct {
	Subscription string             `json:"subscription"`
	Kind         events.ProblemKind `json:"kind"`
	Detail       string             `json:"detail"`
}

func newInfo(e *env.Env) *cobra.Command {
	return &cobra.Command{
		Use:   "info TOPIC",
		Short: "Show the offsets and subscriptions of a durable topic",
		Long: `info shows a topic's oldest and newest offsets and its retention limits.

For each durable subscription, it shows three counts:

  PENDING  events that are due and not yet acknowledged
  WAITING  events that are delayed or waiting for a retry
  DEAD     dead letters

Subscriptions that are stuck or have lost events are listed with their PROBLEM.`,
		Example: `  pyro-cluster events info orders
  pyro-cluster events info orders -o json`,
		Args: env.Exactly("TOPIC"),
		RunE: func(cmd *cobra.Command, args []string) error {
			return call(e, cmd, func(ctx context.Context, c *events.Client) error {
				t, err := c.TopicStatus(ctx, args[0])
				if err != nil {
					return err
				}
				s := status{t.Topic, formatAge(t.Keep), t.MaxBytes, t.MaxEvents, t.First, t.Last, t.Last + 1 - t.First, t.Bytes, []subscription{}, nil}
				for _, x := range t.Subscriptions {
					s.Subscriptions = append(s.Subscriptions, subscription(x))
				}
				if len(t.Subscriptions) > 0 {
					s.Problems = problemsOf(ctx, c, t.Topic, cmd.ErrOrStderr())
				}
				return e.Print(cmd.OutOrStdout(), s, func(w io.Writer) { printStatus(w, &s) })
			})
		},
	}
}

// problemsOf returns the problems of a topic's subscriptions.  A failure is only a warning, since the
// rest of the status is still useful.
func problemsOf(ctx context.Context, c *events.Client, topic string, stderr io.Writer) (list []problem) {
	all, err := c.Problems(ctx)
	if err != nil {
		fmt.Fprintln(stderr, "pyro-cluster: problems of the subscriptions are unknown:", env.Printable(err.Error()))
	}
	for _, x := range all {
		if x.Topic == topic {
			list = append(list, problem{x.Subscription, x.Kind, x.Detail})
		}
	}
	return list
}

func printStatus(w io.Writer, s *status) {
	env.Row(w, "TOPIC", "EVENTS", "FIRST", "LAST", "BYTES", "RETENTION", "MAX BYTES", "MAX EVENTS")
	env.Row(w, s.Topic, s.Events, s.First, s.Last, s.Bytes, s.Keep, orNone(s.MaxBytes), orNone(s.MaxEvents))
	if len(s.Subscriptions) == 0 {
		return
	}
	fmt.Fprintln(w)
	env.Row(w, "SUBSCRIPTION", "PENDING", "WAITING", "DEAD", "NEXT", "MAX ATTEMPTS", "DEAD-LETTER", "CALLBACK")
	for _, x := range s.Subscriptions {
		if x.Callbacks > 1 {
			x.Callback += fmt.Sprintf(" and %d more", x.Callbacks-1)
		}
		env.Row(w, x.Name, x.Pending, x.Waiting, x.DeadLetters, x.Next, orNone(int64(x.Tries)), x.Dead, x.Callback)
	}
	if len(s.Problems) == 0 {
		return
	}
	fmt.Fprintln(w)
	env.Row(w, "SUBSCRIPTION", "PROBLEM", "DETAIL")
	for _, x := range s.Problems {
		env.Row(w, x.Subscription, string(x.Kind), x.Detail)
	}
}

func orNone(limit int64) any {
	if limit == 0 {
		return ""
	}
	return limit
}

func newPurge(e *env.Env) *cobra.Command {
	var before string
	cmd := &cobra.Command{
		Use:   "purge TOPIC --before PLACE",
		Short: "Drop the oldest events of a durable topic",
		Long: `purge drops the events before PLACE, which is an offset, a time, or "last" to keep only the newest event.  Subscriptions no longer
receive the dropped events.  An offset beyond the end of the topic is an error.  To drop all events, use --before 0s.`,
		Example: `  pyro-cluster events purge orders --before 120000
  pyro-cluster events purge orders --before 30d`,
		Args: func(cmd *cobra.Command, args []string) error {
			if err := env.Exactly("TOPIC")(cmd, args); err != nil || before != "" {
				return err
			}
			return env.UsageError(errors.New("got no --before"), "say which is the first event to keep: --before 120000")
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			return call(e, cmd, func(ctx context.Context, c *events.Client) error {
				number, err := offsetOf(ctx, c, args[0], "--before", before)
				if err != nil {
					return err
				}
				n, err := c.Purge(ctx, args[0], number)
				if err != nil {
					return explainOffset("--before", err)
				}
				return e.Print(cmd.OutOrStdout(), map[string]int{"purged": n}, func(w io.Writer) { fmt.Fprintln(w, "purged", display.Count(n, "event")) })
			})
		},
	}
	cmd.Flags().StringVar(&before, "before", "", "drop the events before this `place`: an offset, a time such as 2026-01-31T12:00:00Z, an age such as 30d, or last")
	return cmd
}

func newRemove(e *env.Env) *cobra.Command {
	var durable string
	cmd := &cobra.Command{
		Use:     "remove TOPIC",
		Aliases: []string{"delete"},
		Short:   "Remove a durable topic with all its events, or a durable subscription",
		Long: `remove deletes a durable topic, including its events and subscriptions.  Events published to the topic afterwards reach only the clients
that are subscribed at that moment.  With --durable, the command removes only the named subscription.`,
		Example: `  pyro-cluster events remove orders --durable billing
  pyro-cluster events remove orders`,
		Args: func(cmd *cobra.Command, args []string) error {
			if err := nonEmpty(cmd, "durable"); err != nil { // an empty name would remove the whole topic
				return err
			}
			return env.Exactly("TOPIC")(cmd, args)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			return call(e, cmd, func(ctx context.Context, c *events.Client) error {
				name, removed, err := args[0], false, error(nil)
				missing := events.ErrUnknownTopic
				if durable == "" {
					removed, err = c.RemoveTopic(ctx, args[0])
				} else {
					name, missing = durable, events.ErrUnknownSubscription
					removed, err = c.Unsubscribe(ctx, args[0], durable)
				}
				if err == nil && !removed {
					err = fmt.Errorf("%w %q", missing, name)
				}
				if err != nil {
					return err
				}
				return printDone(e, cmd, "removed", name)
			})
		},
	}
	cmd.Flags().StringVar(&durable, "durable", "", "`name` of the subscription to remove")
	return cmd
}

// nonEmpty rejects a flag that was given with an empty value, as from an unset shell variable.
func nonEmpty(cmd *cobra.Command, flag string) error {
	if f := cmd.Flags().Lookup(flag); f.Changed && f.Value.String() == "" {
		return env.UsageError(fmt.Errorf("--%s is empty", flag), "give a name, or leave the flag out")
	}
	return nil
}

// explainOffset adds advice to the error for an offset beyond the end, which is often a date.
func explainOffset(flag string, err error) error {
	if !errors.Is(err, events.ErrOffsetOutOfRange) {
		return err
	}
	return env.UsageError(fmt.Errorf("%s: %s", flag, strings.TrimPrefix(err.Error(), "events: ")), "a plain number is an offset: write a date as 2026-01-31, and an age as 30d")
}

// offsetOf resolves the value of a flag to an offset.
func offsetOf(ctx context.Context, c *events.Client, topic, flag, text string) (uint64, error) {
	place, err := parsePlace(text)
	switch {
	case err != nil:
		return 0, env.UsageError(fmt.Errorf("%s: %w", flag, err), `give first, last, an offset, a time such as 2026-01-31T12:00:00Z, or an age such as 2h; "events sub" also accepts new`)
	case place.last:
		s, err := c.TopicStatus(ctx, topic)
		return max(s.Last, 1), err
	case !place.at.IsZero():
		return c.NumberAt(ctx, topic, place.at)
	}
	return place.number, nil
}
