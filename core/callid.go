package core

import (
	"context"

	"github.com/pyro-cluster/pyro-cluster/core/internal/replycache"
)

// CallID identifies a call of a method with the contract [expose.Once] in the server's reply cache,
// for [Proxy.Resolve].  It is a string without spaces, which a program can store.  To deduplicate
// effects outside the server, such as a payment, use [StableCallID] instead.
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

// CallIDFrom returns the key that identifies the current call of an [expose.Once] method in the
// server's reply cache.  The same key is passed to [expose.Options].Outcome.  It is empty for any other
// method, and if the client did not send a key.
//
// To deduplicate effects outside the server, such as a payment, use [StableCallID], which every call has.
func CallIDFrom(ctx context.Context) CallID {
	id, _ := ctx.Value(callIDKey{}).(string)
	return CallID(id)
}
