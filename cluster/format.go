package cluster

import (
	"context"
	"encoding/binary"
	"fmt"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/transport"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// raiseFormat raises the log format to the newest that all members accept.  A member that does not
// answer prevents that, since it may run an earlier version.
//
// A new cluster has no earlier release to go back to.  So it ignores [Options].HoldFormat, and a
// member that does not answer only limits it to [fsm.MinFormat].
func (t *term) raiseFormat(isNewCluster bool) {
	question := formatToRaise
	if isNewCluster {
		question = formatToRead
	}
	want := t.opts.answer(question)
	if want <= t.view().Format() {
		return
	}
	ctx, cancel := context.WithTimeout(t.ctx, t.opts.timing.election)
	defer cancel()
	for _, a := range t.members.formats(ctx, t.id, question) {
		switch {
		case a.err == nil:
			want = min(want, a.format)
		case isNewCluster:
			want = min(want, *t.opts.minFormat)
		default:
			return
		}
	}
	if want <= t.view().Format() {
		return
	}
	if _, err := t.apply(t.ctx, fsm.Command{Kind: fsm.KindSetFormat, Format: want, Actor: t.id}); err == nil && !isNewCluster {
		t.opts.Logger.Info("cluster: all nodes support a newer log format; enabled it", "format", want)
	}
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

// formatQuestion is the body of a requestFormat.
type formatQuestion string

const (
	formatToRead  formatQuestion = ""      // the highest format that the node can read
	formatToRaise formatQuestion = "raise" // the highest format to which it lets the cluster rise
)

// heldByOldNode is how a node of release 0.10 with [Options].HoldFormat answers formatToRaise.
const heldByOldNode = 0

// answer returns this node's answer to a question.
func (o *Options) answer(question formatQuestion) uint8 {
	if o.HoldFormat && question == formatToRaise {
		return *o.minFormat
	}
	return *o.format
}

func (n *Node) handleFormat(_ context.Context, _ *transport.Hello, question []byte) ([]byte, error) {
	return binary.AppendUvarint(nil, uint64(n.opts.answer(formatQuestion(question)))), nil
}

// format asks a node for a format, at exactly that address.
func (m *members) format(ctx context.Context, to peer, question formatQuestion) (uint8, error) {
	body, err := m.links.Call(ctx, to.Address, to.ID, requestFormat, []byte(question), nil)
	if err != nil {
		return 0, err
	}
	f, err := parseUint(body)
	return uint8(min(f, 255)), err
}

// formatAnswer is a member's answer to a [formatQuestion].
type formatAnswer struct {
	peer
	format uint8
	err    error
}

// formats asks all members but self.
func (m *members) formats(ctx context.Context, self string, question formatQuestion) []formatAnswer {
	var others []peer
	for _, s := range m.servers() {
		if string(s.ID) != self {
			others = append(others, m.locate(s))
		}
	}
	return gather(others, func(p peer) (formatAnswer, error) {
		format, err := m.format(ctx, p, question)
		return formatAnswer{p, format, err}, nil
	})
}
