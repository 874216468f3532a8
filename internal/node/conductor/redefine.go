package conductor

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/core/pipeline"
)

// checkChange refuses a definition that would stop the object or lose its state, as a typo might.
// It may stop the engine.
func (v *supervisor) checkChange(ctx context.Context, d *Definition) error {
	old, members := &v.settings, d.endpointsIn(v.cluster.LocalView(), v.object)
	if d.Group != old.Group && len(members) == 0 {
		return fmt.Errorf("%s is unchanged, since the group %s has no members: start its servers first", v.object, d.Group)
	}
	if d.Get == old.Get && d.Set == old.Set {
		return nil
	}
	status := v.status()
	i := slices.IndexFunc(members, func(m endpoint) bool {
		return slices.ContainsFunc(status.Members, func(s MemberStatus) bool { return s.InStep && s.URI == m.uri.String() })
	})
	if i < 0 { // no member has both pairs of methods
		return nil
	}
	// The trial changes a member, so the state must be in the log first.  If the current methods
	// cannot save it, the new ones may be the remedy.
	saving, cancel := context.WithTimeout(ctx, budget(ctx)/2)
	defer cancel()
	last, err := v.seal(saving)
	if err != nil {
		return nil
	}
	if last.state.hasTables() {
		return fmt.Errorf("%s is unchanged, since its state has tables, which need the state methods of pc.serve", v.object)
	}
	if err := v.tryStateMethods(ctx, members[i], d, last.plain()); err != nil {
		return fmt.Errorf("%s is unchanged, since --state %s,%s fails at %s: %w", v.object, d.Get, d.Set, members[i].uri, err)
	}
	return nil
}

// tryStateMethods checks that the state methods of d accept a saved state, and round-trip it
// unchanged as seen by the current getter.  The next engine resyncs the member.
func (v *supervisor) tryStateMethods(ctx context.Context, m endpoint, d *Definition, data []byte) error {
	saved, err := pipeline.ParseReply(data)
	if err != nil {
		return err
	}
	term, err := v.newTerm(ctx)
	if err != nil {
		return err
	}
	x := v.fence.inspect(ctx, m, term, d.Get)
	defer x.close()
	if x.err != nil {
		return x.err
	}
	pass := func(state *pipeline.Reply) (*pipeline.Reply, error) {
		if err := x.give(d.Set, state); err != nil {
			return nil, err
		}
		return x.invoke(v.settings.Get)
	}
	before, err := pass(saved)
	if err != nil {
		return err
	}
	state, err := x.invoke(d.Get)
	if err != nil {
		return err
	}
	after, err := pass(state)
	if err == nil && !sameState(before, after) {
		err = errors.New("the state does not come back unchanged")
	}
	return err
}
