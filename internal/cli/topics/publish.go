package topics

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
)

// publication is what "events pub" is to publish.
type publication struct {
	env     *env.Env
	topic   string
	id, key string
	allText bool
	live    bool
	delay   time.Duration
}

func newPub(e *env.Env) *cobra.Command {
	f := &publication{env: e}
	var delay string
	cmd := &cobra.Command{
		Use:     "pub TOPIC MESSAGE...|-",
		Aliases: []string{"publish"},
		Short:   "Publish an event for each message, or for each line of standard input",
		Long: `pub stores one event in a durable topic for each MESSAGE.  If MESSAGE is "-", it stores one for each line of standard input.  It exits when a quorum of the nodes has stored all the events, and fails if the topic was not made with "events create".

With --live, the events go to the present subscribers.  That needs neither a durable topic nor a quorum, and the command exits when a node has received them.  If that node knows the topic as durable, it still stores them.

A message that is valid JSON is sent as that value (5, true, null, [1,2], {"a":1}, "5"), and any other message as a string.  --string sends every message as a string.  Blank lines are skipped, except with --string.

When it reads standard input, a node must answer within --timeout at the start.  From then on the command survives any outage: it prints a warning and stops reading until the nodes are back.  Each line is stored once, and in order.  If you give --timeout on the command line, the command also stops when publishing a single line takes that long.  The timeout does not apply to the input as a whole.  The command stops if the nodes reject a line, for example because the ACL denies the topic, or if all nodes reject the secret or the certificate.

With --live, the command does not resend a line that may have arrived: it reports the line, continues, and exits with an error at the end of the input.  Without --timeout, it also stops when some nodes have rejected its secret or certificate for 30 s while the others are down.

With --id, the topic stores the event only once, however often you repeat the command.  --delay postpones delivery to the consumer groups.`,
		Example: `  pyro-cluster events pub orders '{"book": 17}' --id order-4711 --key book-17
  pyro-cluster events pub reminders '{"customer": "ann"}' --delay 3d
  tail -f access.log | pyro-cluster events pub log.access - --string
  pyro-cluster events pub news "hello, world" --live
  pyro-cluster events pub prices.stock.eur '{"symbol": "ABC", "price": 12.5}' --live`,
		Args: func(cmd *cobra.Command, args []string) error {
			switch {
			case len(args) < 2:
				got := []string{"0 arguments", "1 argument"}[len(args)]
				return env.UsageError(fmt.Errorf("got %s, want a TOPIC and at least one MESSAGE", got), env.SeeHelp(cmd))
			case args[1] == "-" && len(args) > 2:
				return env.UsageError(errors.New("- and messages exclude each other"), "give one of them")
			case f.id != "" && (args[1] == "-" || len(args) > 2):
				return env.UsageError(errors.New("--id names one event"), "give one message")
			case f.live && slices.ContainsFunc([]string{"id", "key", "delay"}, cmd.Flags().Changed):
				return env.UsageError(errors.New("--id, --key and --delay are for stored events"), "leave them out, or leave --live out")
			}
			return nonEmpty(cmd, "id")
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			f.topic = args[0]
			var err error
			if f.delay, err = parseAge(delay); err != nil {
				return env.UsageError(fmt.Errorf("--delay: %w", err), "write it as 90s, 36h or 7d")
			}
			if args[1] == "-" {
				return f.standardInput(cmd)
			}
			return call(e, cmd, func(ctx context.Context, c *events.Client) error { return f.messages(ctx, c, args[1:]) })
		},
	}
	flags := cmd.Flags()
	flags.BoolVar(&f.live, "live", false, "reach the present subscribers, also if the topic is not durable")
	flags.BoolVar(&f.allText, "string", false, "send every message as a string, even if it is valid JSON")
	flags.StringVar(&f.id, "id", "", "idempotency `key`: the topic ignores an event whose id it has already seen")
	flags.StringVar(&f.key, "key", "", "`key` of the events, such as a customer id; \"events replay --latest\" prints the last event of each key")
	flags.StringVar(&delay, "delay", "0", "delay delivery to consumer groups by this `time`, such as 90s or 7d")
	return env.Without(cmd, "output")
}

func (f *publication) value(text string) any {
	if f.allText {
		return text
	}
	return env.JSONValue(text)
}

func (f *publication) messages(ctx context.Context, c *events.Client, texts []string) error {
	for _, text := range texts {
		var err error
		if f.live {
			err = c.Publish(ctx, f.topic, f.value(text))
		} else {
			err = f.store(ctx, c, f.value(text))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// store appends all of the messages to the topic, or none.
func (f *publication) store(ctx context.Context, c *events.Client, messages ...any) error {
	batch := make([]events.NewEvent, len(messages))
	for i, message := range messages {
		batch[i] = events.NewEvent{ID: f.id, Key: f.key, Message: message, Delay: f.delay}
	}
	_, err := c.Append(ctx, f.topic, batch...)
	if errors.Is(err, events.ErrUnknownTopic) {
		return env.Fail(env.ExitNotFound, fmt.Errorf("topic %q is not durable: it was not created, or is removed", f.topic),
			`make it with "pyro-cluster events create", or use --live to reach only the present subscribers`)
	}
	return err
}
