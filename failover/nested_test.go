package failover

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/callmeta"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/errcode"
)

func TestOnlyANestedCallThatRunsOutOfTimeMentionsCycles(t *testing.T) {
	t.Parallel()
	shed := *errcode.ErrOverloaded
	shed.NotExecuted = true
	for _, test := range []struct {
		name     string
		behave   func(context.Context, string) error
		isNested bool
		want     bool
	}{
		{"nested timeout", hang, true, true},
		{"nested overload", raise(&shed), true, true},
		{"nested call that loses its connection", cutOff, true, false},
		{"nested exception", raise(python.ValueError.New("no")), true, false},
		{"timeout of a client", hang, false, false},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				group := newFakeGroup("a")
				group.replica("a").set(test.behave)
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				if test.isNested {
					ctx = context.WithValue(ctx, callmeta.IDKey{}, callmeta.ID{1})
				}
				err := group.proxy(t, Options{}).Call(ctx, "transfer", nil)
				if err == nil || strings.Contains(err.Error(), "in a cycle") != test.want {
					t.Errorf("got %v, want an error for which the mention of cycles is %v", err, test.want)
				}
			})
		})
	}
}
