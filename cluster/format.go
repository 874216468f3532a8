package cluster

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/transport"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// raiseFormat raises the log format to the newest that all members support, and reports whether it
// did.  A member that does not answer prevents that, since it may run an earlier version.  So does a
// member with [Options].HoldFormat.
func (t *term) raiseFormat() bool {
	want, present := *t.opts.format, t.view().Format()
	// A new cluster ignores HoldFormat: it has no earlier release to go back to, and would lack even
	// leases at format 0.
	question, mayHold := formatToRead, present > 0
	if mayHold {
		question = formatToRaise
	}
	isHeld := mayHold && t.opts.HoldFormat
	if present >= want || isHeld {
		return false
	}
	ctx, cancel := context.WithTimeout(t.ctx, t.opts.timing.election)
	defer cancel()
	var others []peer
	for _, s := range t.members.servers() {
		if string(s.ID) != t.id {
			others = append(others, t.members.locate(s))
		}
	}
	formats := gather(others, func(p peer) (uint8, error) { return t.members.format(ctx, p, question) })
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
	format, err := t.members.format(ctx, p, formatToRead)
	switch {
	case err != nil:
		return fmt.Errorf("%w: format of node %s: %w", errNotRun, p.ID, err)
	case format < need:
		return fmt.Errorf("cluster: node %s runs an earlier version, which cannot read the state of this cluster: update it", p.ID)
	}
	return nil
}

// formatQuestion is the body of a requestFormat.  Releases up to 0.4 ignore it, and never hold the
// format.
type formatQuestion string

const (
	formatToRead  formatQuestion = ""      // the highest format that the node can read
	formatToRaise formatQuestion = "raise" // like formatToRead, but 0 with [Options].HoldFormat
)

func (n *Node) handleFormat(_ context.Context, _ *transport.Hello, question []byte) ([]byte, error) {
	format := *n.opts.format
	if n.opts.HoldFormat && formatQuestion(question) == formatToRaise {
		format = 0
	}
	return binary.AppendUvarint(nil, uint64(format)), nil
}

// format asks a node for a format, at exactly that address.
func (m *members) format(ctx context.Context, to peer, question formatQuestion) (uint8, error) {
	body, err := m.links.Call(ctx, to.Address, to.ID, requestFormat, []byte(question), nil)
	if errors.Is(err, errAnswer) {
		return 0, nil // an earlier version does not know the request
	}
	if err != nil {
		return 0, err
	}
	f, err := parseUint(body)
	return uint8(min(f, 255)), err
}
