package topics

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/display"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/parse"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/escape"
	"github.com/pyro-cluster/pyro-cluster/internal/node/introspect"
)

// subFlags are the flags of "events sub".
type subFlags struct {
	env     *env.Env
	regex   bool
	count   int
	policy  string
	queue   int
	durable string
	from    string
}

func newSub(e *env.Env) *cobra.Command {
	f := &subFlags{env: e, policy: string(events.DropOldest)}
	cmd := &cobra.Command{
		Use:     "sub PATTERN...",
		Aliases: []string{"subscribe"},
		Short:   "Print events until interrupted",
		Long: `sub prints the time, topic and message of each event on the matching topics.  With -o json, it prints one JSON object per line.  If its node
fails, sub continues on another node from --ns.

A PATTERN is a topic name that may contain wildcards: * matches any one token, and a final > matches one or more, as in 'prices.*.eur' and
'prices.>'.  With --regex, a PATTERN is a regular expression that is matched at the start of the topic name.  Matching is case-insensitive.  The
topics $cluster.name and $cluster.member report changes to names, groups and nodes.

With --durable NAME, sub reads one durable topic.  It prints the events that no subscriber with that name has printed yet, and acknowledges each
event after printing it.  Subscribers with the same name form a consumer group, and share the events.  A new group starts at the oldest stored
event, unless you give --from.

Lost events are reported on standard error.  --timeout applies only to connecting.`,
		Example: `  pyro-cluster events sub news 'prices.>'
  pyro-cluster events sub --regex '(news|alerts)$' -o json
  pyro-cluster events sub '$cluster.name' '$cluster.member'
  pyro-cluster events sub jobs --count 1 --policy block --queue 10
  pyro-cluster events sub orders --durable billing
  pyro-cluster events sub orders --durable audit --from new`,
		Args: func(cmd *cobra.Command, args []string) error {
			switch {
			case len(args) == 0:
				return env.UsageError(errors.New("got no arguments, want at least one PATTERN"), env.SeeHelp(cmd))
			case f.count < 0:
				return env.UsageError(fmt.Errorf("--count is %d", f.count), "give a number of events, or 0 for no end")
			case f.durable == "" && f.from != "":
				return env.UsageError(errors.New("--from is for durable subscriptions"), `give --durable a name, or see "pyro-cluster events replay --help"`)
			case f.durable != "" && (len(args) > 1 || f.regex):
				return env.UsageError(errors.New("a durable subscription has one topic"), "give one TOPIC, without --regex")
			}
			for _, flag := range []string{"policy", "queue"} {
				if f.durable != "" && cmd.Flags().Changed(flag) {
					escape.Fprintf(cmd.ErrOrStderr(), "pyro-cluster: --%s has no effect with --durable: events wait in the topic\n", flag)
				}
			}
			return nonEmpty(cmd, "durable")
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if f.durable != "" {
				return f.runDurable(cmd, args[0])
			}
			return f.run(cmd, args)
		},
	}
	flags := cmd.Flags()
	flags.BoolVar(&f.regex, "regex", false, "patterns are regular expressions")
	flags.IntVar(&f.count, "count", 0, "exit after this `number` of events; 0 means never")
	flags.Var(env.Choice(&f.policy, "drop-oldest", "drop-new", "block", "disconnect"), "policy", "what to do when the queue is full")
	flags.IntVar(&f.queue, "queue", events.DefaultQueue, "`number` of events that a node buffers for a slow subscriber")
	flags.StringVar(&f.durable, "durable", "", "`name` of a durable subscription")
	flags.StringVar(&f.from, "from", "", "`place` where a new durable subscription starts: first, new, last, an offset, a time, or an age such as 2h (default: first)")
	return cmd
}

func (f *subFlags) run(cmd *cobra.Command, patterns []string) error {
	opts := events.SubscribeOptions{Policy: events.Policy(f.policy), Queue: f.queue}
	if f.regex {
		opts.Expressions = patterns
	} else {
		opts.Topics = patterns
	}
	beginning, cancel, err := f.env.Context(cmd)
	if err != nil {
		return err
	}
	defer cancel()
	return f.env.WithEvents(cmd.Context(), func(ctx context.Context, c *events.Client) error {
		s, err := c.Subscribe(beginning, opts)
		if err != nil {
			return err
		}
		defer s.Close()
		seen := 0
		for e, err := range s.All(ctx) {
			if lost, ok := errors.AsType[*events.LostError](err); ok {
				fmt.Fprintln(cmd.ErrOrStderr(), "pyro-cluster:", env.Printable(lost.Error()))
				continue
			}
			if err != nil {
				return err
			}
			if err := printEvent(f.env, cmd.OutOrStdout(), &e); err != nil {
				return err
			}
			seen++
			if seen == f.count {
				return nil
			}
		}
		return nil
	})
}

func (f *subFlags) runDurable(cmd *cobra.Command, topic string) error {
	beginning, cancel, err := f.env.Context(cmd)
	if err != nil {
		return err
	}
	defer cancel()
	return f.env.WithEvents(cmd.Context(), func(ctx context.Context, c *events.Client) error {
		o := events.DurableOptions{}
		if word, _ := parse.Choice(f.from, "new"); word == "new" {
			o.From = events.FromNew
		} else if f.from != "" {
			if o.From, err = offsetOf(beginning, c, topic, "--from", f.from); err != nil {
				return err
			}
		}
		s, err := c.SubscribeDurable(beginning, topic, f.durable, o)
		if err != nil {
			return explainOffset("--from", err)
		}
		defer s.Close()
		return f.follow(ctx, s, cmd.OutOrStdout(), cmd.ErrOrStderr())
	})
}

// follow prints events, and acknowledges them concurrently.
func (f *subFlags) follow(ctx context.Context, s *events.DurableSubscription, out, stderr io.Writer) error {
	printed := make(chan events.Event, 100)
	acked := make(chan error, 1)
	go func() { acked <- acknowledge(s, printed) }()
	var err error
	for seen := 0; err == nil && (f.count == 0 || seen < f.count); seen++ {
		var e events.Event
		if e, err = s.Next(ctx); err == nil {
			if e.Lost > 0 {
				escape.Fprintln(stderr, "pyro-cluster:", &events.LostError{Count: e.Lost, Reason: "dropped by retention or a purge before they were handled"})
			}
			err = printEvent(f.env, out, &e)
		}
		if err == nil {
			printed <- e
		}
	}
	close(printed)
	ackErr := <-acked
	if ctx.Err() != nil {
		return ackErr // an interrupt is the normal way to stop
	}
	return errors.Join(err, ackErr)
}

const ackTimeout = 10 * time.Second

// acknowledge acknowledges events in batches.
func acknowledge(s *events.DurableSubscription, printed <-chan events.Event) (err error) {
	for e := range printed {
		batch := []events.Event{e}
		for len(printed) > 0 {
			batch = append(batch, <-printed)
		}
		ctx, cancel := context.WithTimeout(context.Background(), ackTimeout)
		err = errors.Join(err, s.Ack(ctx, batch...))
		cancel()
	}
	return err
}

func newReplay(e *env.Env) *cobra.Command {
	var from string
	var latest bool
	cmd := &cobra.Command{
		Use:   "replay TOPIC",
		Short: "Print the stored events of a durable topic",
		Long: `replay prints the events stored in a durable topic, and exits.  It does not acknowledge them, and does not need a subscription.  With
--latest, it prints only the last event for each key, and skips events without a key.  For a dead letter, it also prints the letter's id, the
job's id, the number of delivery attempts and the last error.

replay fails if --from is an offset above 1 that retention or a purge has dropped, or if events are dropped before it has reached them.
--timeout applies only to connecting.`,
		Example: `  pyro-cluster events replay orders --from 2h
  pyro-cluster events replay temperatures --latest
  pyro-cluster events replay dead.orders.billing`,
		Args: func(cmd *cobra.Command, args []string) error {
			if latest && cmd.Flags().Changed("from") {
				return env.UsageError(errors.New("--latest looks at all events"), "leave --from out")
			}
			return env.Exactly("TOPIC")(cmd, args)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			out := cmd.OutOrStdout()
			beginning, cancel, err := e.Context(cmd)
			if err != nil {
				return err
			}
			defer cancel()
			return e.WithEvents(cmd.Context(), func(ctx context.Context, c *events.Client) error {
				if _, err := c.TopicStatus(beginning, args[0]); err != nil { // fail early, since Replay retries for ever
					return err
				}
				if latest {
					list, err := c.Latest(ctx, args[0])
					for i := range list {
						err = errors.Join(err, printEvent(e, out, &list[i]))
					}
					return err
				}
				number, err := offsetOf(beginning, c, args[0], "--from", from)
				if err != nil {
					return err
				}
				err = printStored(e, out, c.Replay(ctx, args[0], number))
				dropped, isDropped := errors.AsType[*events.DroppedError](err)
				if place, _ := parsePlace(from); isDropped && dropped.Offset == number && place.number == 0 {
					// A time or "last" names no particular event, and all events that are left come after it.
					err = printStored(e, out, c.Replay(ctx, args[0], 1))
				}
				if dropped, ok := errors.AsType[*events.DroppedError](err); ok {
					return fmt.Errorf("%w: to go on without the dropped events, give --from first", dropped)
				}
				return explainOffset("--from", err)
			})
		},
	}
	cmd.Flags().StringVar(&from, "from", "first", "`place` to start from: first, last, an offset, a time, or an age such as 2h")
	cmd.Flags().BoolVar(&latest, "latest", false, "print only the last event for each key")
	return cmd
}

// printStored prints the events of a replay, up to its first error.
func printStored(e *env.Env, w io.Writer, replay iter.Seq2[events.Event, error]) error {
	for event, err := range replay {
		if err == nil {
			err = printEvent(e, w, &event)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// printed is an event in JSON.
type printed struct {
	Time    time.Time `json:"time"`
	Topic   string    `json:"topic"`
	Number  uint64    `json:"number,omitempty"` // Number, ID and Key are set only for durable topics
	ID      string    `json:"id,omitempty"`
	Key     string    `json:"key,omitempty"`
	Lost    uint64    `json:"lost,omitempty"` // events that a durable subscription has lost
	Message any       `json:"message"`
	Letter  *letter   `json:"letter,omitempty"`
}

// letter says why an event is in a dead-letter topic.
type letter struct {
	ID       string `json:"id"` // the job's id
	Attempts int    `json:"attempts"`
	Error    string `json:"error"`
}

// printEvent prints an event on one line.  In text form, a dead letter's details follow on further
// lines.
func printEvent(e *env.Env, w io.Writer, event *events.Event) error {
	v, err := event.Message()
	if err != nil {
		return err
	}
	message := introspect.JSON(v)
	if e.IsJSON() {
		return encodeLine(w, printed{event.Time.UTC(), event.Topic, event.Number, event.ID, event.Key, event.Lost, message, (*letter)(event.Letter)})
	}
	text, ok := message.(string)
	if _, isText := v.(string); !ok || !isText {
		raw, err := json.Marshal(message)
		if err != nil {
			return err
		}
		text = string(raw)
	}
	_, err = fmt.Fprintf(w, "%s  %s  %s\n", formatTime(event.Time), env.Printable(event.Topic), env.Printable(text))
	if err == nil && event.Letter != nil {
		err = printLetter(w, event)
	}
	return err
}

func printLetter(w io.Writer, event *events.Event) error {
	summary := "letter " + event.ID
	if event.Letter.ID != "" {
		summary += ", job " + event.Letter.ID
	}
	summary += ", " + display.Count(event.Letter.Attempts, "attempt")
	lines := slices.AppendSeq([]string{summary}, strings.Lines(event.Letter.Error))
	for _, line := range lines {
		if _, err := fmt.Fprintf(w, "    %s\n", env.Printable(strings.TrimRight(line, "\r\n"))); err != nil {
			return err
		}
	}
	return nil
}

func encodeLine(w io.Writer, v any) error {
	e := json.NewEncoder(w)
	e.SetEscapeHTML(false)
	return e.Encode(v)
}
