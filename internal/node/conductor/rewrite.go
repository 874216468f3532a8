package conductor

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/pipeline"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// rewriteTime is for how long one call of rewrite begins further batches.
const rewriteTime = time.Second

// RewriteProgress says how far the rewrite of an object's tables has come.
type RewriteProgress struct {
	Entries int `json:"entries" pyro:"entries"` // of all tables
	Left    int `json:"left" pyro:"left"`       // at most this many remain to be rewritten
}

// callRewrite needs the permission to register, since that already allows adding a member, which
// may write any state.
func (s *Service) callRewrite(ctx context.Context, args []any) (any, error) {
	name, _, d, err := s.objectFor(ctx, registerAction, args[0])
	switch {
	case err != nil:
		return nil, err
	case !d.hasPackageMethods():
		return nil, python.ValueError.New("%s consists of stock servers, which have no tables: their state is always saved whole", name)
	case d.mode() != ModePrimary:
		return nil, python.ValueError.New(`%s is in active mode: first switch it with "pyro-cluster replicate %[1]s --mode primary"`, name)
	}
	var keys keyPool
	for end := time.Now().Add(min(rewriteTime, budget(ctx)/4)); ; {
		p, err := s.rewriteBatch(ctx, name, &keys)
		if err != nil {
			return nil, asException(err)
		}
		if p.Left == 0 || !time.Now().Before(end) {
			return map[string]any{"entries": p.Entries, "left": p.Left}, nil
		}
	}
}

// rewriteBatch has the primary rewrite its next entries.  To the leader this is a write like any
// other, so it takes turns with the calls of clients, and the leader may be of release 0.10.
//
// The request is one of the state getter, which no node lets a client call.  Its argument is a
// keyword, because a server of release 0.10 would answer an unknown step with its whole state.
func (s *Service) rewriteBatch(ctx context.Context, name string, keys *keyPool) (p RewriteProgress, err error) {
	request, err := pipeline.NewKeywordRequest(joinedGet, map[string]any{"rewrite": true})
	if err != nil {
		return p, err
	}
	key := keys.take()
	defer keys.giveBack(key)
	message, err := request.Message(name)
	if err == nil {
		message, err = withKey(message, key)
	}
	if err != nil {
		return p, err
	}
	answer, err := s.callLeader(ctx, &leaderRequest{kind: requestCall, object: name, request: message})
	if err != nil {
		return p, err
	}
	reply, err := pipeline.ParseReply(answer)
	if err != nil {
		return p, err
	}
	value, err := reply.Value()
	switch {
	case errors.Is(err, python.TypeError) && strings.Contains(plainText(err), "keyword argument 'rewrite'"):
		return p, python.ValueError.New("the primary of %s is too old to rewrite entries: upgrade pyro_cluster on all its servers to 0.11 or later", name)
	case errors.Is(err, python.ConnectionClosedError): // the server is shutting down
		return p, err
	case err != nil: // without the traceback of a method that users do not know
		return p, python.ValueError.New("%s", plainText(err))
	}
	err = python.Convert(&p, value)
	return p, err
}
