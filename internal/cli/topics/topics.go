// Package topics has the command "events" and its subcommands.
//
// This package is a part of the command pyro-cluster, and not a library.
package topics

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/display"
)

// Program holds the dependencies that the main program supplies.
type Program struct {
	// Connect runs f with a client of the nodes that the flags name, and returns its error as the
	// program reports it.
	Connect func(ctx context.Context, f func(ctx context.Context, c *events.Client) error) error
	// Context ends with the command, or after --timeout.
	Context func(cmd *cobra.Command) (context.Context, context.CancelFunc, error)
	// TypedTimeout returns the --timeout of the command line, or zero.  That of a variable or a context
	// does not count, since it is meant for commands that end by themselves.
	TypedTimeout func(cmd *cobra.Command) time.Duration
	// IsHandshakeFailure reports whether a node has answered, but disagrees on TLS or credentials.
	// It may be nil.
	IsHandshakeFailure func(err error) bool
	// Print writes value as JSON, or calls table for the human-readable form, with tabs between cells.
	Print func(w io.Writer, value any, table func(w io.Writer)) error
	// Row writes a line of such a table.
	Row func(w io.Writer, cells ...any)
	// IsJSON reports whether -o json was given.
	IsJSON func() bool
	// Value parses a command-line argument, and JSON converts a message to a value that encodes as
	// JSON.
	Value func(arg string) any
	JSON  func(message any) any
	// Text returns a text without control characters.
	Text func(s string) string
	// Usage returns a usage error with a hint.
	Usage func(err error, hint string) error
	// Exactly checks the number of arguments. WithoutOutput refuses the flag -o.
	Exactly       func(names ...string) cobra.PositionalArgs
	WithoutOutput func(cmd *cobra.Command) *cobra.Command
	// Choice is a flag that takes one of a few words.
	Choice func(value *string, allowed ...string) pflag.Value
}

// Commands returns the commands below "events".
func Commands(p Program) []*cobra.Command {
	return []*cobra.Command{p.create(), p.pub(), p.sub(), p.replay(), p.info(), p.requeue(), p.purge(), p.remove(), p.list()}
}

func seeHelp(cmd *cobra.Command) string { return fmt.Sprintf(`see "%s --help"`, cmd.CommandPath()) }

func (p Program) create() *cobra.Command {
	var keep, maxBytes string
	var maxEvents int64
	cmd := &cobra.Command{
		Use:   "create TOPIC",
		Short: "Make a topic durable, or change its retention",
		Long: `create makes a topic durable: from then on every node stores all its events. When a retention limit is exceeded, the
oldest events are dropped. If the topic is already durable, the command sets new limits.`,
		Example: `  pyro-cluster events create orders --keep 7d --max-bytes 10GiB
  pyro-cluster events create temperatures --max-events 1000`,
		Args: p.Exactly("TOPIC"),
		RunE: func(cmd *cobra.Command, args []string) error {
			o := events.TopicOptions{MaxEvents: maxEvents}
			var err error
			if o.Keep, err = parseAge(keep); err != nil {
				return p.Usage(fmt.Errorf("--keep: %w", err), "write it as 90s, 36h or 7d")
			}
			if o.MaxBytes, err = ParseSize(maxBytes); err != nil {
				return p.Usage(fmt.Errorf("--max-bytes: %w", err), "write it as 500MB or 10GiB")
			}
			if maxEvents < 0 {
				return p.Usage(fmt.Errorf("--max-events is %d", maxEvents), "give a number of events, or 0 for no limit")
			}
			return p.call(cmd, func(ctx context.Context, c *events.Client) error {
				if err := c.CreateTopic(ctx, args[0], o); err != nil {
					return err
				}
				return p.done(cmd, "created", args[0])
			})
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&keep, "keep", "0", "maximum `age` of the stored events, such as 7d; 0 keeps them forever")
	flags.StringVar(&maxBytes, "max-bytes", "0", "maximum `size` of the topic on each node's disk, such as 10GiB; 0 means no limit")
	flags.Int64Var(&maxEvents, "max-events", 0, "maximum `number` of stored events; 0 means no limit")
	return cmd
}

// call runs f with a client, for at most --timeout.
func (p Program) call(cmd *cobra.Command, f func(ctx context.Context, c *events.Client) error) error {
	ctx, cancel, err := p.Context(cmd)
	if err != nil {
		return err
	}
	defer cancel()
	return p.Connect(ctx, f)
}

func (p Program) done(cmd *cobra.Command, what, name string) error {
	return p.Print(cmd.OutOrStdout(), map[string]string{what: name}, func(w io.Writer) { fmt.Fprintf(w, "%s %s\n", what, p.Text(name)) })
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

func (p Program) info() *cobra.Command {
	return &cobra.Command{
		Use:   "info TOPIC",
		Short: "Show the offsets and subscriptions of a durable topic",
		Long: `info shows a topic's oldest and newest offsets and its retention limits. For each durable subscription, it shows three counts:

  PENDING  events that are due and not yet acknowledged
  WAITING  events that are delayed or waiting for a retry
  DEAD     dead letters

Subscriptions that are stuck or have lost events are listed with their PROBLEM.`,
		Example: `  pyro-cluster events info orders
  pyro-cluster events info orders -o json`,
		Args: p.Exactly("TOPIC"),
		RunE: func(cmd *cobra.Command, args []string) error {
			return p.call(cmd, func(ctx context.Context, c *events.Client) error {
				t, err := c.TopicStatus(ctx, args[0])
				if err != nil {
					return err
				}
				s := status{t.Topic, formatAge(t.Keep), t.MaxBytes, t.MaxEvents, t.First, t.Last, t.Last + 1 - t.First, t.Bytes, []subscription{}, nil}
				for _, x := range t.Subscriptions {
					s.Subscriptions = append(s.Subscriptions, subscription(x))
				}
				if len(t.Subscriptions) > 0 {
					s.Problems = p.problems(ctx, c, t.Topic, cmd.ErrOrStderr())
				}
				return p.Print(cmd.OutOrStdout(), s, func(w io.Writer) { p.printStatus(w, &s) })
			})
		},
	}
}

// problems returns the problems of a topic's subscriptions.  A failure is only a warning, since the
// rest of the status is still useful.
func (p Program) problems(ctx context.Context, c *events.Client, topic string, stderr io.Writer) (list []problem) {
	all, err := c.Problems(ctx)
	if err != nil {
		fmt.Fprintln(stderr, "pyro-cluster: problems of the subscriptions are unknown:", p.Text(err.Error()))
	}
	for _, x := range all {
		if x.Topic == topic {
			list = append(list, problem{x.Subscription, x.Kind, x.Detail})
		}
	}
	return list
}

func (p Program) printStatus(w io.Writer, s *status) {
	p.Row(w, "TOPIC", "EVENTS", "FIRST", "LAST", "BYTES", "RETENTION", "MAX BYTES", "MAX EVENTS")
	p.Row(w, s.Topic, s.Events, s.First, s.Last, s.Bytes, s.Keep, orNone(s.MaxBytes), orNone(s.MaxEvents))
	if len(s.Subscriptions) == 0 {
		return
	}
	fmt.Fprintln(w)
	p.Row(w, "SUBSCRIPTION", "PENDING", "WAITING", "DEAD", "NEXT", "MAX ATTEMPTS", "DEAD-LETTER", "CALLBACK")
	for _, x := range s.Subscriptions {
		if x.Callbacks > 1 {
			x.Callback += fmt.Sprintf(" and %d more", x.Callbacks-1)
		}
		p.Row(w, x.Name, x.Pending, x.Waiting, x.DeadLetters, x.Next, orNone(int64(x.Tries)), x.Dead, x.Callback)
	}
	if len(s.Problems) == 0 {
		return
	}
	fmt.Fprintln(w)
	p.Row(w, "SUBSCRIPTION", "PROBLEM", "DETAIL")
	for _, x := range s.Problems {
		p.Row(w, x.Subscription, string(x.Kind), x.Detail)
	}
}

func orNone(limit int64) any {
	if limit == 0 {
		return ""
	}
	return limit
}

func (p Program) purge() *cobra.Command {
	var before string
	cmd := &cobra.Command{
		Use:   "purge TOPIC --before PLACE",
		Short: "Drop the oldest events of a durable topic",
		Long: `purge drops the events before PLACE, which is an offset, a time, or "last" to keep only the newest event.  Subscriptions no longer
receive the dropped events.  An offset beyond the end of the topic is an error.  To drop all events, use --before 0s.`,
		Example: `  pyro-cluster events purge orders --before 120000
  pyro-cluster events purge orders --before 30d`,
		Args: func(cmd *cobra.Command, args []string) error {
			if err := p.Exactly("TOPIC")(cmd, args); err != nil || before != "" {
				return err
			}
			return p.Usage(errors.New("got no --before"), "say which is the first event to keep: --before 120000")
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			return p.call(cmd, func(ctx context.Context, c *events.Client) error {
				number, err := p.place(ctx, c, args[0], "--before", before)
				if err != nil {
					return err
				}
				n, err := c.Purge(ctx, args[0], number)
				if err != nil {
					return p.explainOffset("--before", err)
				}
				return p.Print(cmd.OutOrStdout(), map[string]int{"purged": n}, func(w io.Writer) { fmt.Fprintln(w, "purged", display.Count(n, "event")) })
			})
		},
	}
	cmd.Flags().StringVar(&before, "before", "", "drop the events before this `place`: an offset, a time such as 2026-01-31T12:00:00Z, an age such as 30d, or last")
	return cmd
}

func (p Program) remove() *cobra.Command {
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
			if err := p.nonEmpty(cmd, "durable"); err != nil { // an empty name would remove the whole topic
				return err
			}
			return p.Exactly("TOPIC")(cmd, args)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			return p.call(cmd, func(ctx context.Context, c *events.Client) error {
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
				return p.done(cmd, "removed", name)
			})
		},
	}
	cmd.Flags().StringVar(&durable, "durable", "", "`name` of the subscription to remove")
	return cmd
}

// nonEmpty rejects a flag that was given with an empty value, as from an unset shell variable.
func (p Program) nonEmpty(cmd *cobra.Command, flag string) error {
	if f := cmd.Flags().Lookup(flag); f.Changed && f.Value.String() == "" {
		return p.Usage(fmt.Errorf("--%s is empty", flag), "give a name, or leave the flag out")
	}
	return nil
}

// explainOffset adds advice to the error for an offset beyond the end, which is often a date.
func (p Program) explainOffset(flag string, err error) error {
	if !errors.Is(err, events.ErrOffsetOutOfRange) {
		return err
	}
	return p.Usage(fmt.Errorf("%s: %s", flag, strings.TrimPrefix(err.Error(), "events: ")), "a plain number is an offset: write a date as 2026-01-31, and an age as 30d")
}

// place resolves the value of a flag to an offset.
func (p Program) place(ctx context.Context, c *events.Client, topic, flag, text string) (uint64, error) {
	place, err := parsePlace(text)
	switch {
	case err != nil:
		return 0, p.Usage(fmt.Errorf("%s: %w", flag, err), "give first, last, an offset, a time such as 2026-01-31T12:00:00Z, or an age such as 2h")
	case place.last:
		s, err := c.TopicStatus(ctx, topic)
		return max(s.Last, 1), err
	case !place.at.IsZero():
		return c.NumberAt(ctx, topic, place.at)
	}
	return place.number, nil
}
