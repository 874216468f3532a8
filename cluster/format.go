package cluster

import (
	"context"
	"errors"
	"fmt"

	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// raiseFormat lets the log have the commands of this program's format, once all members can read
// them.  A member that does not answer may run an earlier version, so it counts as one that does.
// It reports whether there is a new format.
func (t *term) raiseFormat() bool {
	want := *t.opts.format
	if t.view().Format() >= want {
		return false
	}
	ctx, cancel := context.WithTimeout(t.ctx, t.opts.timing.election)
	defer cancel()
	var others []peer
	for _, s := range t.members.servers() {
		if string(s.ID) != t.id {
			others = append(others, peer{string(s.ID), string(s.Address)})
		}
	}
	formats := gather(others, func(p peer) (uint8, error) { return t.members.format(ctx, p) })
	if len(formats) < len(others) {
		return false
	}
	for _, f := range formats {
		want = min(want, f)
	}
	if want <= t.view().Format() {
		return false
	}
	_, err := t.apply(t.ctx, fsm.Command{Kind: fsm.KindSetFormat, Format: want, Actor: t.id})
	return err == nil
}

// checkFormat refuses a node that could not read the state.
func (t *term) checkFormat(ctx context.Context, p peer) error {
	need := t.view().Format()
	if need == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, t.opts.timing.election)
	defer cancel()
	format, err := t.members.format(ctx, p)
	switch {
	case err != nil:
		return fmt.Errorf("%w: format of node %s: %w", errNotRun, p.ID, err)
	case format < need:
		return fmt.Errorf("cluster: node %s runs an earlier version, which cannot read the state of this cluster: update it", p.ID)
	}
	return nil
}

// format asks a node for the highest format that it can read.
func (m *members) format(ctx context.Context, to peer) (uint8, error) {
	body, err := m.links.Call(ctx, to.Address, to.ID, requestFormat, nil, nil)
	if errors.Is(err, errAnswer) {
		return 0, nil // an earlier version does not know the question
	}
	if err != nil {
		return 0, err
	}
	f, err := parseUint(body)
	return uint8(min(f, 255)), err
}
