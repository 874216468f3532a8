package replicate

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/escape"
	"github.com/pyro-cluster/pyro-cluster/internal/node/conductor"
)

const (
	// rewritePatience is for how long a rewrite that has begun waits for its object.  A server that
	// takes over may need minutes to check a large table.
	rewritePatience = 5 * time.Minute
	rewritePause    = time.Second // between two attempts
)

func newRewrite(e *env.Env) *cobra.Command {
	return &cobra.Command{
		Use:   "rewrite NAME",
		Short: "Store all entries of an object's tables in the form of its current classes",
		Long: `rewrite migrates and stores every entry of an object's tables.  Run it when all servers have the same version of your program.

An entry of a pc.Table keeps the form in which it was written, and __setstate__ migrates it at each load.  After a rewrite, the next version of
the class no longer needs that migration.  See docs/guide/class-changes.md.

The object keeps serving, because its calls take turns with short batches of entries.  The progress is committed with each batch.  So the
command continues after a failover, and if you interrupt it, the next run resumes where it has stopped.  --timeout applies to each step.

The command needs the permission to register the name.  The primary and at least one of the nodes in --ns must have release 0.11 or later.`,
		Example: "  pyro-cluster replicate rewrite bank",
		Args:    env.Exactly("NAME"),
		RunE: func(cmd *cobra.Command, args []string) error {
			p, err := rewriteAll(e, cmd, args[0])
			if err != nil {
				return err
			}
			return e.Print(cmd.OutOrStdout(), p, func(w io.Writer) {
				escape.Fprintf(w, "all %d entries of %s are rewritten\n", p.Entries, args[0])
			})
		},
	}
}

// rewriteAll takes steps until no entry is left, and reports the progress on standard error.
func rewriteAll(e *env.Env, cmd *cobra.Command, name string) (conductor.RewriteProgress, error) {
	var lastStep time.Time
	for isWaiting := false; ; {
		p, err := rewriteStep(e, cmd, name)
		switch {
		case err == nil && p.Left == 0:
			return p, nil
		case err == nil:
			lastStep, isWaiting = time.Now(), false
			done := p.Entries - p.Left
			escape.Fprintf(cmd.ErrOrStderr(), "rewritten %d of %d entries (%d%%)\n", done, p.Entries, 100*done/max(p.Entries, 1))
		case lastStep.IsZero():
			return p, err
		case !isOutage(err) || time.Since(lastStep) > rewritePatience || !deadline.Sleep(cmd.Context(), rewritePause):
			escape.Fprintln(cmd.ErrOrStderr(), "the rewrite is incomplete, and resumes when you run the command again")
			return p, err
		case !isWaiting:
			isWaiting = true
			escape.Fprintf(cmd.ErrOrStderr(), "waiting for %s: %v\n", name, err)
		}
	}
}

// isOutage reports whether a step has failed for want of a node, a leader or a primary.
func isOutage(err error) bool {
	code, _ := env.Classify(err)
	return code == env.ExitUnreachable || errors.Is(err, python.ConnectionClosedError) || errors.Is(err, context.DeadlineExceeded)
}

// rewriteStep calls rewrite at a node that has this method.
func rewriteStep(e *env.Env, cmd *cobra.Command, name string) (p conductor.RewriteProgress, err error) {
	err = call(e, cmd, "rewrite", &p, name)
	isOld := func(err error) bool { return errors.Is(err, python.AttributeError) } // a node of release 0.10
	for i := 0; i < len(e.Nodes) && isOld(err); i++ {
		atNode := e.WithNodeProxy(cmd, func(ctx context.Context, proxy core.ProxyOptions) error {
			return callNodes(ctx, e.Nodes[i:i+1], proxy, "rewrite", &p, name)
		})
		if !isOutage(atNode) {
			err = atNode
		}
	}
	switch {
	case isOld(err):
		return p, env.Fail(env.ExitUnreachable, errors.New("the nodes that answer are too old to rewrite entries"), "upgrade at least one node to 0.11 or later, and name it in --ns")
	case errors.Is(err, errUnknownObject):
		return p, env.Fail(env.ExitNotFound, fmt.Errorf("%s is no replicated Python object", name),
			`only objects of pc.serve have tables: see "pyro-cluster replicate list"`)
	case errors.Is(err, python.ValueError):
		return p, env.Fail(env.ExitFailed, env.RootCause(err), "")
	}
	return p, err
}
