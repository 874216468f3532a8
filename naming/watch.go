package naming

import (
	"context"
	"errors"
	"iter"
	"log/slog"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/deadline"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/protocol"
)

// A watch has no state at the server.  The client asks for the changes after a revision, and the
// server answers when there are any.  So a client that loses its node goes on at another one, and
// no watcher can make a node keep anything for it.
const (
	// watchRetryDelay is between two questions of a watcher while no node answers.
	watchRetryDelay = 200 * time.Millisecond
)

// Change is a change of a name or an object group.
type Change struct {
	Revision uint64    // of the command that made it; one command can make several changes
	Time     time.Time // by the clock of the leader
	// Action is registered, tagged or removed for a name, and joined, left, suspected or alive for
	// a member of a group.
	Action string
	Name   string   // of the entry or the group
	URI    string   // of the entry or the member; empty if it was removed
	Tags   []string // of the entry; of the group when it was tagged
	Member string   // id of the member
	Reason string   // why the member is suspected, or the one that was given for the change
	Actor  string   // who made the change: an address, or a part of the cluster
}

// WatchOptions select changes.  At most one of Name, Prefix and Tag may be set; without any of them
// all changes are selected.
type WatchOptions struct {
	Name   string // an entry or a group with its members
	Prefix string
	// Tag selects entries and groups that have the tag, or had it before the change.  A change of a
	// member is selected if its group had the tag at that time.
	Tag string
	// After is a revision.  The watch begins with the first change after it; zero means with what
	// changes from now on.  [Client.Revision] returns the present one.
	After uint64
	// FromLeader asks the node that leads, once the client has learnt by a change of its own which
	// one that is.  It has changes first: another node hears of one some 2 ms later if no other
	// follows.  But all such watches ask the same node.
	FromLeader bool
}

func (o *WatchOptions) check() error {
	if o.Name != "" && o.Prefix+o.Tag != "" || o.Prefix != "" && o.Tag != "" {
		return protocol.TooManyFilters()
	}
	return nil
}

// Watch returns the changes that opts selects as they come, in the order in which they were made.
// None is left out and none comes twice, also when nodes fail: the watch goes on at another one.
// When no node answers any more, it waits until one does, and logs that.  It ends when ctx ends, or
// with an error.  The error is [ErrForgotten] if changes are missing, and a *failover.CallError if
// no node answered from the beginning.
//
// To follow a set of names, call [Client.Revision] first, read the names, and watch from that
// revision on.
func (c *Client) Watch(ctx context.Context, opts WatchOptions) iter.Seq2[Change, error] {
	return func(yield func(Change, error) bool) {
		if err := opts.check(); err != nil {
			yield(Change{}, err)
			return
		}
		after, err := opts.After, error(nil)
		if after == 0 {
			after, err = c.Revision(ctx)
		}
		answered, silent := opts.After == 0 && err == nil, false
		for {
			var a protocol.ChangesReply
			if err == nil {
				a, err = c.changes(ctx, &opts, after, protocol.WatchWait)
			}
			if ctx.Err() != nil {
				return
			}
			if _, ok := errors.AsType[*failover.CallError](err); ok && answered {
				if !silent {
					c.opts.Logger.Warn("no node answers a watch of names, which waits for one", slog.Any("error", err))
				}
				silent, err = true, nil
				deadline.Sleep(ctx, watchRetryDelay)
				continue
			}
			if err != nil {
				yield(Change{}, err)
				return
			}
			answered, silent = true, false
			for _, change := range a.Changes {
				if !yield(newChange(&change), nil) {
					return
				}
			}
			after = a.Revision
		}
	}
}

// History returns the changes that opts selects, from the earliest that the name server remembers
// until now: the latest 50,000 changes of all names, for 30 days at most.
func (c *Client) History(ctx context.Context, opts WatchOptions) ([]Change, error) {
	if err := opts.check(); err != nil {
		return nil, err
	}
	until, err := c.Revision(ctx)
	var changes []Change
	for after := opts.After; err == nil && after < until; {
		var a protocol.ChangesReply
		if a, err = c.changes(ctx, &opts, after, 0); err == nil {
			for _, change := range a.Changes {
				changes = append(changes, newChange(&change))
			}
			after = a.Revision
		}
	}
	return changes, err
}

// WithReason returns a context whose changes have a reason, of at most 1,024 bytes, for [Change].
func WithReason(ctx context.Context, reason string) context.Context {
	return core.WithAnnotations(ctx, core.Annotations{protocol.ReasonAnnotation: []byte(reason)})
}

// Revision returns the number of commands that have changed the registry so far.  Every change that
// was acknowledged before the call is at or below it.
func (c *Client) Revision(ctx context.Context) (uint64, error) {
	var revision uint64
	err := c.read(ctx, "revision", &revision)
	return revision, err
}

// changes returns the changes after a revision, and the revision up to which they are complete.
func (c *Client) changes(ctx context.Context, o *WatchOptions, after uint64, wait time.Duration) (a protocol.ChangesReply, err error) {
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, wait+c.opts.Timeout)
		defer cancel()
	}
	call := core.NewInvocation("changes")
	defer call.Free()
	call.Args.Uint64(after)
	for _, filter := range []string{o.Name, o.Prefix, o.Tag} {
		call.Args.String(filter)
	}
	call.Args.Float64(wait.Seconds())
	watches := c.watches
	if o.FromLeader {
		watches = c.leaderWatches
	}
	if err := withSentinel(watches.Invoke(ctx, call)); err != nil {
		return a, err
	}
	a.Read(&call.Result)
	return a, call.Result.Err()
}

func newChange(r *protocol.ChangeRecord) Change {
	return Change{r.Revision, time.UnixMicro(int64(r.Time * 1e6)), r.Action, r.Name, r.URI, r.Tags, r.Member, r.Reason, r.Actor}
}

// ChangeOf returns a change of the registry as callers of [Client.History] see it.  It returns
// false for changes that are not about a name.
func ChangeOf(c *fsm.Change) (Change, bool) {
	r := protocol.RecordOf(c)
	return newChange(&r), r.Action != ""
}
