package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// A new node takes the place of a dead one, which stays until then.
func TestDeadNodeIsReplaced(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		nodes := newCluster(t, 3, func(_ int, o *Options) { o.ReplaceDead = 500 * time.Millisecond })
		dead := nodes[2].ID()
		if err := nodes[2].Close(); err != nil {
			t.Fatal(err)
		}
		if _, err := nodes[0].Apply(t.Context(), fsm.Command{Kind: fsm.KindRegister, Name: "a", URI: "u"}); err != nil {
			t.Fatal(err)
		}
		o := testOptions(t, freeAddresses(t, 1)[0], 0, []string{nodes[0].Address()})
		fresh := open(t, o)
		eventually(t, "the dead node is replaced", func() error {
			servers := nodes[0].members.servers()
			voters := 0
			for _, s := range servers {
				if string(s.ID) == dead {
					return fmt.Errorf("the dead node is still there: %v", servers)
				}
				if s.Suffrage == raft.Voter {
					voters++
				}
			}
			if voters != 3 {
				return fmt.Errorf("%d voters", voters)
			}
			return nil
		})
		waitServing(t, nodes[0], nodes[1], fresh)
	})
}

// warnings passes on the messages that begin with a text.
type warnings struct {
	slog.Handler
	prefix string
	seen   chan<- string
}

func (w warnings) Enabled(context.Context, slog.Level) bool { return true }
func (w warnings) WithAttrs([]slog.Attr) slog.Handler       { return w }

func (w warnings) Handle(_ context.Context, r slog.Record) error {
	if strings.HasPrefix(r.Message, w.prefix) {
		w.seen <- r.Message
	}
	return nil
}

// In a dry run the leader says that it would remove the dead node, and keeps it.
func TestDeadNodeStaysInDryRun(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		seen := make(chan string, 100) // never full: a leader says it once
		nodes := newQuietCluster(t, 3, func(_ int, o *Options) {
			o.ReplaceDead, o.ReplaceDeadDryRun = time.Millisecond, true
			o.Logger = slog.New(warnings{slog.DiscardHandler, "cluster: dry run", seen})
		})
		leader := leaderOf(t, nodes...)
		gone := others(nodes, leader)[0]
		gone.Close()
		open(t, testOptions(t, freeAddresses(t, 1)[0], 0, []string{leader.Address()}))
		eventually(t, "the leader tells what it would do", func() error {
			if len(seen) == 0 {
				return errors.New("nothing in its log")
			}
			return nil
		})
		term, err := leader.leadership.term()
		if err == nil {
			voters := newDeadVoters(time.Nanosecond)
			err = errors.Join(term.replaceDead(voters), term.replaceDead(voters))
		}
		if _, ok := leader.members.server(gone.ID()); !ok || err != nil {
			t.Errorf("the dead node is a member: got %t, %v, want that it stays", ok, err)
		}
	})
}
