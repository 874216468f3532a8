package topics

import (
	"context"
	"io"

	"github.com/spf13/cobra"

	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
)

// topicRow is a topic or pattern as it is printed.
type topicRow struct {
	Pattern   string `json:"pattern"`
	Kind      string `json:"kind"`
	Streams   int    `json:"streams"`
	Callbacks int    `json:"callbacks"`
	Nodes     int    `json:"nodes"`
	Published uint64 `json:"published"`
}

func newList(e *env.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "topics",
		Aliases: []string{"list"},
		Short:   "List durable topics, and topics with subscribers or published events",
		Long: `topics lists the topics as one node sees them.

The columns are:

  STREAMS    subscribers that receive events over their own connection to that node
  CALLBACKS  listeners in the whole cluster: Pyro objects that a node calls for each event
  NODES      other nodes to which subscribers are connected
  PUBLISHED  events that the node has received for the topic since it started; for a durable topic, all events ever published`,
		Example: `  pyro-cluster events topics
  pyro-cluster events topics --ns n2:9090 -o json`,
		Args: env.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return call(e, cmd, func(ctx context.Context, c *events.Client) error {
				topics, err := c.Topics(ctx)
				if err != nil {
					return err
				}
				rows := make([]topicRow, len(topics))
				for i, t := range topics {
					rows[i] = topicRow(t)
				}
				return e.Print(cmd.OutOrStdout(), rows, func(w io.Writer) {
					env.Row(w, "PATTERN", "KIND", "STREAMS", "CALLBACKS", "NODES", "PUBLISHED")
					for _, r := range rows {
						env.Row(w, r.Pattern, r.Kind, r.Streams, r.Callbacks, r.Nodes, r.Published)
					}
				})
			})
		},
	}
}
