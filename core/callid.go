package core

import (
	"context"

	"github.com/pyro-cluster/pyro-cluster/core/internal/replycache"
)

// CallID identifies a call of a method with the contract [expose.Once] in the server's reply cache,
// for [Proxy.Resolve].  It is text without spaces, which a program can store.
type CallID string

// IsShared reports whether servers other than the called one may know the call's outcome: those on
// the same machine ([AnswerOptions].Dir), all members of the group ([expose.Options].Outcome), or
// other routers if the call went through one.
func (id CallID) IsShared() bool {
	_, _, routed := replycache.SplitName(string(id))
	return routed || id.token().IsShared()
}

// IsNoted reports whether the object records the outcomes of its calls itself, so that every member
// of its group can report them ([expose.Options].Outcome).
func (id CallID) IsNoted() bool { return id.token().Noted }

// WithoutNotes returns an id that a server resolves from its reply cache and cache directory only.
// The server then does not ask the object, which would keep a pending call from taking effect.
func (id CallID) WithoutNotes() CallID { return CallID(replycache.WithoutNotes(string(id))) }

func (id CallID) token() replycache.Token {
	text, _, _ := replycache.SplitName(string(id))
	parsed, _ := replycache.ParseID(text) // zero if id is malformed
	return parsed.Token
}

type callIDKey struct{}

// CallIDFrom returns the id of the call that ctx belongs to, which is also the id passed to
// [expose.Options].Outcome.  It is empty if the method is not [expose.Once], or if the client sent
// no id.  For an id that every call has, see [StableCallID].
func CallIDFrom(ctx context.Context) CallID {
	id, _ := ctx.Value(callIDKey{}).(string)
	return CallID(id)
}
