package core

import (
	"context"

	"github.com/pyro-cluster/pyro-cluster/core/internal/replycache"
)

// CallID names a call of a method with the contract [expose.Once], for [Proxy.Resolve].  It is text
// without spaces, which a program can store.
type CallID string

// IsShared reports whether other servers may know the call as well: those of the same machine
// ([AnswerOptions].Dir), all members of the group ([expose.Options].Outcome), or other routers if
// the call went through one.
func (id CallID) IsShared() bool {
	_, _, routed := replycache.SplitName(string(id))
	return routed || id.token().IsShared()
}

// IsNoted reports whether the object notes its calls, so that each member of its group can tell
// what became of them ([expose.Options].Outcome).
func (id CallID) IsNoted() bool { return id.token().Noted }

// WithoutNotes returns an id by which a server tells only what it has itself, or finds in its
// directory.  It does not ask the object then, which would keep a call from taking effect.
func (id CallID) WithoutNotes() CallID { return CallID(replycache.WithoutNotes(string(id))) }

func (id CallID) token() replycache.Token {
	text, _, _ := replycache.SplitName(string(id))
	parsed, _ := replycache.ParseID(text) // zero if it is none
	return parsed.Token
}

type callIDKey struct{}

// CallIDFrom returns the id of the call that ctx belongs to, by which [expose.Options].Outcome
// knows it. It is empty if the method is not [expose.Once], or the client does not number the call.
func CallIDFrom(ctx context.Context) CallID {
	id, _ := ctx.Value(callIDKey{}).(string)
	return CallID(id)
}
