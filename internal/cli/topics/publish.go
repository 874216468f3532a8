package topics

import (
	"context"
	"errors"
	"fmt"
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
	delayed bool // --delay was given
	delay   time.Duration
}

func newPub(e *env.Env) *cobra.Command {
	f := &publication{env: e}
	var delay string
	cmd := &cobra.Command{
		Use:     "pub TOPIC MESSAGE...|-",
		Aliases: []string{"publish"},
		Short:   "Publish an event for each message, or for each line of standard input",
		Long: `pub publishes one event for each MESSAGE.  If MESSAGE is "-", it publishes one event for each line of standard input.  It exits when a node has received all the events or, for a durable topic, when a quorum has stored them.

A message that is valid JSON is sent as that value (5, true, null, [1,2], {"a":1}, "5"), and any other message as a string.  --string sends every message as a string.  Blank lines are skipped, except with --string.

When it reads standard input, the command survives an outage of all nodes.  While no node is reachable, it prints a warning and stops reading, and the lines stay in order.  If it cannot tell whether a line has arrived, it does not resend the line: it reports the line, continues, and exits with an error at the end of the input.  Lines can be lost in this way while the nodes of a durable topic have no quorum, except with --key or --delay.

The command stops if the nodes reject a line, for example because the ACL denies the topic.  It also stops if all nodes reject the secret or the certificate.  If only some nodes reject them and the others are down, it waits up to 30 s for one of the others to return.  That limit does not apply with --key, --delay or --timeout.  If you give --timeout on the command line, the command stops when publishing a single line takes that long.  The timeout does not apply to the input as a whole.

With --id, a durable topic stores the event only once, however often you repeat the command.  --delay postpones delivery to the consumer groups of a durable topic.`,
		Example: `  pyro-cluster events pub news "hello, world"
  pyro-cluster events pub prices.stock.eur '{"symbol": "ABC", "price": 12.5}'
  pyro-cluster events pub orders '{"book": 17}' --id order-4711 --key book-17
  pyro-cluster events pub reminders '{"customer": "ann"}' --delay 3d
  tail -f access.log | pyro-cluster events pub log.access - --string`,
		Args: func(cmd *cobra.Command, args []string) error {
			switch {
			case len(args) < 2:
				got := []string{"0 arguments", "1 argument"}[len(args)]
				return env.UsageError(fmt.Errorf("got %s, want a TOPIC and at least one MESSAGE", got), env.SeeHelp(cmd))
			case args[1] == "-" && len(args) > 2:
				return env.UsageError(errors.New("- and messages exclude each other"), "give one of them")
			case f.id != "" && (args[1] == "-" || len(args) > 2):
				return env.UsageError(errors.New("--id names one event"), "give one message")
			}
			return nonEmpty(cmd, "id")
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			f.topic, f.delayed = args[0], cmd.Flags().Changed("delay")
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
	flags.BoolVar(&f.allText, "string", false, "send every message as a string, even if it is valid JSON")
	flags.StringVar(&f.id, "id", "", "idempotency `key`: a durable topic ignores an event whose id it has already seen")
	flags.StringVar(&f.key, "key", "", "`key` of the events, such as a customer id; \"events replay --latest\" prints the last event of each key (durable topics only)")
	flags.StringVar(&delay, "delay", "0", "delay delivery to consumer groups by this `time`, such as 90s or 7d (durable topics only)")
	return env.Without(cmd, "output")
}

func (f *publication) needsDurableTopic() bool {
	return f.id != "" || f.key != "" || f.delayed || f.delay > 0
}

func (f *publication) value(text string) any {
	if f.allText {
		return text
	}
	return env.JSONValue(text)
}

func (f *publication) messages(ctx context.Context, c *events.Client, texts []string) error {
	for _, text := range texts {
		err := error(nil)
		if !f.needsDurableTopic() {
			err = c.Publish(ctx, f.topic, f.value(text))
		} else {
			_, err = c.Append(ctx, f.topic, events.NewEvent{ID: f.id, Key: f.key, Message: f.value(text), Delay: f.delay})
		}
		if err != nil {
			return err
		}
	}
	return nil
}
