package server

import (
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

const (
	withJoe    = "rules: [{who: local, may: all}, {who: joe, may: lookup}]"
	withoutJoe = "rules: [{who: local, may: all}]"
	withAnn    = "rules: [{who: local, may: all}, {who: ann, may: lookup}]"
)

func setACL(t *testing.T, n *Node, text string) {
	t.Helper()
	check(t, clientOf(t, n, core.ProxyOptions{}).SetRules(t.Context(), text, 0))
}

func wantACL(t *testing.T, n *Node, want string) {
	t.Helper()
	got, err := clientOf(t, n, core.ProxyOptions{}).Rules(t.Context())
	if err != nil || got.Text != want {
		t.Errorf("got the ACL %q (%v), want %q", got.Text, err, want)
	}
}

func TestRestartCommitsOnlyAChangedACL(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name        string
		first, next string  // the configured ACLs of two starts
		set         *string // what a client sets in between
		hasNoRecord bool    // the first start was one of release 0.10
		want        string
	}{
		{name: "revocation", first: withJoe, set: new(withoutJoe), next: withJoe, want: withoutJoe},
		{name: "another comment", first: withJoe, set: new(withoutJoe), next: "# generated today\n" + withJoe, want: withoutJoe},
		{name: "edit", first: withJoe, set: new(withoutJoe), next: withAnn, want: withAnn},
		{name: "removed ACL", first: withJoe, set: new(""), next: withJoe, want: withJoe},
		{name: "first file", set: new(withoutJoe), next: withAnn, want: withAnn},
		{name: "upgrade after a revocation", first: withJoe, set: new(withoutJoe), hasNoRecord: true, next: withJoe, want: withoutJoe},
		{name: "upgrade with an edit", first: withJoe, hasNoRecord: true, next: withAnn, want: withAnn},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			cfg := single(t)
			cfg.ACL = tt.first
			n := startNode(t, cfg)
			if tt.set != nil {
				setACL(t, n, *tt.set)
			}
			if tt.hasNoRecord {
				_, err := n.raft.Load().Apply(t.Context(), fsm.Command{Kind: fsm.KindPutDocument, Name: configuredACLDocument})
				check(t, err)
				check(t, os.Remove(filepath.Join(cfg.DataDir, aclRecordFile)))
			}
			n.Close()
			cfg.ACL = tt.next
			n = startNode(t, cfg)
			wantACL(t, n, tt.want)

			setACL(t, n, withoutJoe)
			n.Close()
			wantACL(t, startNode(t, cfg), withoutJoe)
		})
	}
}

// A node with an empty directory takes the place of a restart where machines are replaced.
func TestJoiningNodeCommitsOnlyAChangedACL(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name            string
		set, next, want string // a client sets the first, if any, and then a node joins with the second
	}{
		{name: "edit", next: withoutJoe, want: withoutJoe},
		{name: "revocation", set: withoutJoe, next: withJoe, want: withoutJoe},
		{name: "edit after a client's change", set: withAnn, next: withoutJoe, want: withoutJoe},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			cfg := single(t)
			cfg.ACL = withJoe
			first := startNode(t, cfg)
			if tt.set != "" {
				setACL(t, first, tt.set)
			}
			wantACL(t, joinWithACL(t, first, tt.next), tt.want)
		})
	}
}

func joinWithACL(t *testing.T, first *Node, text string) *Node {
	t.Helper()
	cfg := single(t)
	cfg.Expect, cfg.Join, cfg.ACL = 0, []string{first.RaftAddr()}, text
	return startNode(t, cfg)
}

// An edit that is already in force is no news at the next start.
func TestAppliedEditDoesNotUndoALaterRevocation(t *testing.T) {
	t.Parallel()
	var isEdited atomic.Bool
	cfg := single(t)
	cfg.ACL = withAnn
	cfg.NextACL = func() (string, error) {
		if isEdited.Load() {
			return withJoe, nil
		}
		return withAnn, nil
	}
	n := startNode(t, cfg)
	isEdited.Store(true)
	setACL(t, n, withJoe)
	if differs, err := n.aclDiffers(); differs || err != nil { // as the monitor asks all the time
		t.Fatalf("got %v, %v; want no difference", differs, err)
	}
	setACL(t, n, withoutJoe)
	n.Close()
	cfg.ACL = withJoe
	n = startNode(t, cfg)
	wantACL(t, n, withoutJoe)
	wantACL(t, joinWithACL(t, n, withJoe), withoutJoe)
}

// That is the way into a backup whose ACL admits nobody who is at hand.
func TestRestoredNodeCommitsItsACL(t *testing.T) {
	t.Parallel()
	n := startNode(t, single(t))
	setACL(t, n, withJoe)
	cfg := restoredCopyOf(t, n)
	cfg.ACL = withAnn
	n = startNode(t, cfg)
	wantACL(t, n, withAnn)

	// Only the first start does that, even if the node has no record because it ran release 0.10.
	setACL(t, n, withoutJoe)
	n.Close()
	check(t, os.Remove(filepath.Join(cfg.DataDir, aclRecordFile)))
	wantACL(t, startNode(t, cfg), withoutJoe)
}

// The rules with which a node has started are no longer its configured ones after an edit.
func TestNewNodeKeepsAReturnToEarlierRules(t *testing.T) {
	t.Parallel()
	cfg := single(t)
	cfg.ACL, cfg.NextACL = withoutJoe, func() (string, error) { return withJoe, nil }
	n := startNode(t, cfg)
	for _, text := range []string{withJoe, withoutJoe} {
		setACL(t, n, text)
		_, err := n.aclDiffers() // as the monitor asks all the time
		check(t, err)
	}
	wantACL(t, joinWithACL(t, n, withJoe), withoutJoe)
}

// The other nodes have applied the edit, so the client's rules are newer.
func TestMissedEditDoesNotUndoALaterRevocation(t *testing.T) {
	t.Parallel()
	cfg := single(t)
	cfg.ACL = withAnn
	first := startNode(t, cfg)
	cfg.DataDir, cfg.Expect, cfg.Join = t.TempDir(), 0, []string{first.RaftAddr()}
	second := startNode(t, cfg)
	joinWithACL(t, first, withJoe)
	setACL(t, first, withoutJoe)
	second.Close()
	cfg.ACL = withJoe
	wantACL(t, startNode(t, cfg), withoutJoe)
}
