package monitor

import (
	"cmp"
	"fmt"

	"github.com/pyro-cluster/pyro-cluster/internal/node/diagnosis"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// publication is who has tried to publish to which topic.  The zero value stands for all that found no room.
type publication struct {
	client string // empty for a client without a name
	topic  string
}

// DeniedPublication records that the ACL has kept a client from publishing.
func (c *Clients) DeniedPublication(client, topic string) {
	c.refusals.mu.Lock()
	defer c.refusals.mu.Unlock()
	c.refusals.publications.add(publication{fmt.Sprintf("%.64s", client), fmt.Sprintf("%.256s", topic)}, publication{})
}

func (r *refusals) deniedPublicationsLocked(node string) (all []naming.Condition) {
	byText := func(a, b publication) int {
		return cmp.Or(cmp.Compare(a.topic, b.topic), cmp.Compare(a.client, b.client))
	}
	for p, e := range r.publications.lasting(byText) {
		what := fmt.Sprintf("%s has denied %d requests in %.0f s", node, e.count, e.last.Sub(e.first).Seconds())
		switch {
		case p == publication{}:
			what += ", to too many topics or clients to list"
		case p.client == "":
			what += fmt.Sprintf(", because clients without a name may not publish to %q", p.topic)
		default:
			what += fmt.Sprintf(", because %q may not publish to %q", p.client, p.topic)
		}
		all = append(all, naming.Condition{
			Kind: diagnosis.PublicationsDenied, Object: allNames, Topic: allNames, Warning: true, What: what,
			Do: `Grant the permission "publish", or stop the client.  After a change of the ACL, roll that back.  "pyro-cluster acl list" shows the rules`,
		})
	}
	return all
}
