package server

import (
	"errors"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/events/broker"
)

// A stock client does not retry, so a node that has taken its connection must not fail its call.
func TestCallWaitsForTheConfiguredACL(t *testing.T) {
	t.Parallel()
	for rules, want := range map[string]error{withoutJoe: nil, "rules: [{who: ann, may: all}]": python.PermissionError} {
		cfg := single(t)
		cfg.ACL = rules
		n := newNode(t, cfg)
		proxy := core.NewProxy(n.URI(), core.ProxyOptions{})
		defer proxy.Close()
		result := make(chan error, 1)
		go func() { result <- proxy.Call(t.Context(), "register", nil, "bank", "PYRO:bank@localhost:7000") }()
		run(t.Context(), t, n)
		if err := wait(t, result, "the reply"); !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", rules, err, want)
		}
	}
}

func TestCallWaitsForTheEventServer(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		object, method string
		args           []any
	}{
		{events.ObjectID, "publish", []any{"news", "hello"}},
		{events.ObjectID, "unsubscribe", []any{"news", "PYRO:listener@localhost:7000"}},
		{broker.BusID, "topics", nil},
	} {
		t.Run(tt.method, func(t *testing.T) {
			t.Parallel()
			for range 5 { // the event server and the first call race for the leader
				n := newNode(t, single(t))
				uri := n.URI()
				uri.Object = tt.object
				proxy := core.NewProxy(uri, core.ProxyOptions{})
				result := make(chan error, 1)
				go func() { result <- proxy.Call(t.Context(), tt.method, nil, tt.args...) }()
				run(t.Context(), t, n)
				check(t, wait(t, result, "the reply"))
				proxy.Close()
				n.Close()
			}
		})
	}
}
