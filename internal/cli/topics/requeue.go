package topics

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/display"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
)

// requeued is the result of "events requeue" in JSON.
type requeued struct {
	Jobs    int `json:"requeued"`
	Earlier int `json:"requeued_earlier"`
	Old     int `json:"need_id"` // Stored data: letters from before release 0.6 do not say whether they were requeued.
}

func newRequeue(e *env.Env) *cobra.Command {
	var durable, id string
	cmd := &cobra.Command{
		Use:   "requeue TOPIC --durable GROUP",
		Short: "Send dead letters back to their consumer group for a retry",
		Long: `requeue sends the current dead letters of TOPIC back to the consumer group in which they failed.  Other groups do not receive them.  Each
job is requeued once, with its original message, id and key, and its count of delivery attempts is reset.  The dead letters also stay in the
dead-letter topic.  It is safe to interrupt the command and to run it again.

Dead letters written by releases before 0.6 are requeued only with --id, because somebody may already have republished them.  --timeout applies
only to connecting.`,
		Example: `  pyro-cluster events requeue orders --durable billing
  pyro-cluster events requeue orders --durable billing --id order-4711`,
		Args: func(cmd *cobra.Command, args []string) error {
			if err := env.Exactly("TOPIC")(cmd, args); err != nil {
				return err
			}
			if durable == "" {
				return env.UsageError(errors.New("got no --durable"), "name the consumer group whose jobs have failed: --durable billing")
			}
			return nonEmpty(cmd, "id") // an empty id would requeue all dead letters
		},
		SuggestFor: []string{"retry", "dead"},
		RunE: func(cmd *cobra.Command, args []string) error {
			beginning, cancel, err := e.Context(cmd)
			if err != nil {
				return err
			}
			defer cancel()
			return e.WithEvents(cmd.Context(), func(ctx context.Context, c *events.Client) error {
				topic, err := c.TopicStatus(beginning, args[0]) // fail early, since Requeue retries for ever
				if err != nil {
					return err
				}
				result, err := c.Requeue(ctx, args[0], durable, id)
				switch {
				case err != nil && result.Jobs > 0:
					return fmt.Errorf("after %s: %w", display.Count(result.Jobs, "requeued job"), err)
				case errors.Is(err, events.ErrUnknownSubscription):
					return fmt.Errorf("%w %q: %s", err, durable, describeGroups(topic.Subscriptions))
				case err != nil:
					return err
				case id != "" && result == events.Requeued{}:
					return fmt.Errorf("the group %q has no dead letter whose id, or whose job's id, is %q", durable, id)
				}
				return e.Print(cmd.OutOrStdout(), requeued(result), func(w io.Writer) { printRequeued(w, result) })
			})
		},
	}
	cmd.Flags().StringVar(&durable, "durable", "", "`name` of the consumer group")
	cmd.Flags().StringVar(&id, "id", "", "requeue only the job or dead letter with this `id`")
	return cmd
}

// describeGroups lists a topic's consumer groups, for the error about an unknown group.
func describeGroups(groups []events.SubscriptionStatus) string {
	if len(groups) == 0 {
		return "it has no groups; name the topic of the jobs, not that of their dead letters"
	}
	var names []string
	for _, group := range groups {
		names = append(names, group.Name)
	}
	return fmt.Sprintf("its groups are %q", names)
}

func printRequeued(w io.Writer, result events.Requeued) {
	fmt.Fprintln(w, "requeued", display.Count(result.Jobs, "job"))
	if result.Earlier > 0 {
		fmt.Fprintf(w, "left %s that had been requeued before\n", display.Count(result.Earlier, "letter"))
	}
	if result.Old > 0 {
		fmt.Fprintf(w, "left %s from before release 0.6: requeue each with --id, which \"events replay -o json\" shows\n", display.Count(result.Old, "letter"))
	}
}
