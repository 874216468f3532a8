package nameserver

import (
	"context"
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/namingtest"
)

// Names go when their server has been out of reach for 20 s, and not before.
func TestCleaner(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name   string
		every  time.Duration
		back   time.Duration // after this time h1 answers again; 0 means never
		anew   time.Duration // after this time the name is registered anew, with a server that lives; 0 means never
		run    time.Duration
		leads  bool
		answer error
		want   []string
	}{
		{"dead", 3 * time.Second, 0, 0, 25 * time.Second, true, errRefused, []string{"b", "by name", "unix"}},
		{"silent", 3 * time.Second, 0, 0, 25 * time.Second, true, errSilent, []string{"b", "by name", "unix"}},
		{"too early", 3 * time.Second, 0, 0, 22 * time.Second, true, errRefused, []string{"a", "a2", "b", "by name", "unix"}},
		{"back in between", 3 * time.Second, 14 * time.Second, 0, time.Minute, true, errRefused, []string{"a", "a2", "b", "by name", "unix"}},
		{"registered anew", 3 * time.Second, 0, 14 * time.Second, time.Minute, true, errRefused, []string{"a", "b", "by name", "unix"}},
		{"a follower", 3 * time.Second, 0, 0, time.Minute, false, errRefused, []string{"a", "a2", "b", "by name", "unix"}},
		{"off", 0, 0, 0, time.Minute, true, errRefused, []string{"a", "a2", "b", "by name", "unix"}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				store, leader := newFakeStore(), &namingtest.Leadership{}
				leader.Store(tt.leads)
				for name, uri := range map[string]string{"a": uri1, "a2": "PYRO:p@h1:1", "b": uri2, "by name": "PYRONAME:b", "unix": "PYRO:o@./u:socket"} {
					store.Do(t, fsm.Command{Kind: fsm.KindRegister, Name: name, URI: uri})
				}
				if tt.anew > 0 {
					time.AfterFunc(tt.anew, func() { store.Do(t, fsm.Command{Kind: fsm.KindRegister, Name: "a", URI: uri3}) })
				}
				began := time.Now()
				probe := func(_ context.Context, uri python.URI) error {
					if uri.Host == "h1" && (tt.back == 0 || time.Since(began) < tt.back) {
						return tt.answer
					}
					return nil
				}
				ctx, cancel := context.WithTimeout(t.Context(), tt.run)
				defer cancel()
				c := Cleaner{Store: store, Leader: leader, Every: tt.every, probe: probe}
				if err := c.Run(ctx); err != context.DeadlineExceeded {
					t.Errorf("run: got %v, want the context's cause", err)
				}
				var got []string
				for e := range store.State.View().Entries("") {
					got = append(got, e.Name)
				}
				if !slices.Equal(got, tt.want) {
					t.Errorf("names: got %q, want %q", got, tt.want)
				}
			})
		})
	}
}

// A server that was briefly down keeps its name, even if the leader cannot check it afterwards.
func TestCleanerKeepsNameWhileDNSFails(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		store, leader := newFakeStore(), &namingtest.Leadership{}
		leader.Store(true)
		store.Do(t, fsm.Command{Kind: fsm.KindRegister, Name: "a", URI: uri1})
		began := time.Now()
		probe := func(context.Context, python.URI) error {
			if time.Since(began) < 5*time.Second {
				return errRefused
			}
			return &net.DNSError{Err: "server misbehaving"}
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_ = (&Cleaner{Store: store, Leader: leader, Every: 3 * time.Second, probe: probe}).Run(ctx)
		if len(slices.Collect(store.State.View().Entries(""))) != 1 {
			t.Error("the name was removed")
		}
	})
}

// A stock server of the type multiplex answers nobody during a call, but its kernel accepts connections.
func TestCleanerKeepsBusyServer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		store, leader := newFakeStore(), &namingtest.Leadership{}
		leader.Store(true)
		for _, name := range []string{"busy", "dead", "unplugged"} {
			store.Do(t, fsm.Command{Kind: fsm.KindRegister, Name: name, URI: "PYRO:o@" + name + ":1"})
		}
		dial := func(ctx context.Context, _, address string) (net.Conn, error) {
			switch address {
			case "busy:1":
				unread, _ := net.Pipe()
				return unread, nil
			case "dead:1":
				return nil, errRefused
			}
			<-ctx.Done()
			return nil, ctx.Err()
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		c := Cleaner{Store: store, Leader: leader, Every: MinAutoclean, Proxy: core.ProxyOptions{Dial: dial}}
		_ = c.Run(ctx)
		left := slices.Collect(store.State.View().Entries(""))
		if len(left) != 1 || left[0].Name != "busy" {
			t.Errorf("got the names %v, want only busy", left)
		}
	})
}
