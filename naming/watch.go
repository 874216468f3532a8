package naming

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/errcode"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/protocol"
)

// A watch is a long poll, with no state at the server.  The client asks for the changes after a
// revision, and the server replies when there are any.  So a watch can resume at any node, and a
// slow watcher costs the nodes no memory.
const (
	// watchRetryDelay is the delay between attempts while no node answers.
	watchRetryDelay = 200 * time.Millisecond
)

// Change is a change of a name or an object group.
type Change struct {
	Revision uint64    // revision of its command; one command can make several changes
	Time     time.Time // the leader's timestamp
	// Action is registered, tagged or removed for a name, and joined, left, suspected or alive for
	// a member of a group.
	Action string
	Name   string   // name of the entry or group
	URI    string   // URI of the entry or member; empty if it was removed
	Tags   []string // tags of the entry, or of the group if Action is tagged
	Member string   // id of the member
	Reason string   // why the member is suspected, or the text of [WithReason]
	Actor  string   // who made the change: a client, or a component of the cluster
}

// WatchOptions select changes.  At most one of Name, Prefix and Tag may be set; without any of them
// all changes are selected.
type WatchOptions struct {
	Name   string // an entry or a group with its members
	Prefix string
	// Tag selects entries and groups that have the tag, or had it before the change.  A change of a
	// member is selected if its group had the tag at that time.
	Tag string
	// After is the revision after which the watch starts.  Zero means the current one, see
	// [Client.Revision].
	After uint64
	// FromLeader polls the leader, once a write of this client has revealed which node that is.
	// The leader has changes first: a follower may learn of one about 2 ms later.  The price is
	// that all such watches load one node.
	FromLeader bool
}

func (o *WatchOptions) check() error {
	if (o.Name != "" && o.Prefix+o.Tag != "") || (o.Prefix != "" && o.Tag != "") {
		return protocol.TooManyFilters()
	}
	return nil
}

// Watch yields the changes that opts selects as they happen, in order and exactly once.  When a
// node fails, the watch resumes at another.  If all nodes stop answering, it logs that and waits.
// It ends with ctx or with an error: [ErrForgotten] if the history no longer has the changes or the
// cluster was restored or set up anew, or a *failover.CallError if no node ever answered.
//
// To follow a set of names, call [Client.Revision], read the names, and watch from that revision.
func (c *Client) Watch(ctx context.Context, opts WatchOptions) iter.Seq2[Change, error] {
	return func(yield func(Change, error) bool) {
		if err := opts.check(); err != nil {
			yield(Change{}, err)
			return
		}
		w, err := watch{client: c, opts: opts, after: opts.After}, error(nil)
		if w.after == 0 {
			w.after, err = c.Revision(ctx)
		}
		answered, silent := opts.After == 0 && err == nil, false
		for {
			var changes []protocol.ChangeRecord
			if err == nil {
				changes, err = w.poll(ctx)
			}
			if ctx.Err() != nil {
				return
			}
			if _, ok := errors.AsType[*failover.CallError](err); ok && answered {
				if !silent {
					c.opts.Logger.Warn("a watch of names reaches no node; retrying", slog.Any("error", err))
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
			for _, change := range changes {
				if !yield(newChange(&change), nil) {
					return
				}
			}
		}
	}
}

// watch is the position of a running [Client.Watch].
type watch struct {
	client    *Client
	opts      WatchOptions
	after     uint64
	cluster   string // id of the cluster that after belongs to; empty until a node has named it
	hasPolled bool
}

// poll returns the next changes, and moves the position past them.
func (w *watch) poll(ctx context.Context) ([]protocol.ChangeRecord, error) {
	wait := protocol.WatchWait
	if !w.hasPolled {
		wait = 0 // The watch must learn the cluster's id before another cluster can take its place.
	}
	reply, err := w.client.changes(ctx, &w.opts, w.after, wait)
	if err != nil {
		return nil, err
	}
	w.cluster = cmp.Or(w.cluster, reply.Cluster)
	if reply.Cluster != "" && reply.Cluster != w.cluster {
		return nil, fmt.Errorf("%w: %w", ErrForgotten, errcode.HistoryCompacted.New("the cluster was restored or set up anew"))
	}
	mayBeAhead := !w.hasPolled && reply.Revision == w.opts.After
	if mayBeAhead {
		w.warnIfAhead(ctx)
	}
	w.after, w.hasPolled = reply.Revision, true
	return reply.Changes, nil
}

// warnIfAhead logs a position that is still to come.  It is no error, since a program may mean to wait for it.
func (w *watch) warnIfAhead(ctx context.Context) {
	latest, err := w.client.Revision(ctx)
	if err == nil && latest < w.after {
		w.client.opts.Logger.Warn("a watch skips all changes up to a revision that the cluster has not reached, and that may be from an earlier cluster",
			slog.Uint64("after", w.after), slog.Uint64("latest", latest))
	}
}

// History returns the past changes that opts selects, oldest first.  The name server retains the
// latest 50,000 changes of all names, for at most 30 days.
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

// WithReason returns a context whose writes record a reason, of at most 1,024 bytes, in
// [Change].Reason.
func WithReason(ctx context.Context, reason string) context.Context {
	return core.WithAnnotations(ctx, core.Annotations{protocol.ReasonAnnotation: []byte(reason)})
}

// Revision returns the current revision: the number of commands that have changed the registry.  It
// covers every write acknowledged before the call.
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
