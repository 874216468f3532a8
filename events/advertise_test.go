package events

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
)

// The advice must not depend on which attempt is the last before the deadline. It must be in the
// cause of the transport error, since that is all that the command line prints.
func TestAdviceOnUnreachableLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		follower := fakeMethods{}.servant()
		follower.Methods = append(follower.Methods, expose.Method{
			Name:   "open_subscription",
			Params: []expose.Param{{Name: "topic"}, {Name: "name"}, {Name: "options"}, {Name: "held"}},
			Func: func(context.Context, []any) (any, error) {
				return map[string]any{"leader": "elsewhere:9090"}, nil
			},
		})
		f := newFakeNet(t)
		f.Serve("n1:9090", follower)
		c := f.client("n1:9090")
		for timeout := 70 * time.Millisecond; timeout < 3*time.Second; timeout += 70 * time.Millisecond {
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			_, err := c.SubscribeDurable(ctx, "t", "workers", DurableOptions{})
			cancel()
			failed, ok := errors.AsType[*core.TransportError](err)
			if !ok || !strings.Contains(failed.Err.Error(), "set advertise") || !errors.Is(err, context.DeadlineExceeded) {
				t.Fatalf("after %v: got %v, want a timeout whose cause has the advice", timeout, err)
			}
		}
	})
}
