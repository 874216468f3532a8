package replycache

import (
	"strings"
	"time"
)

// Caller numbers the calls that a client makes on one connection. It belongs to one goroutine at a
// time.
type Caller struct {
	Needed bool // the object has methods whose replies must be cached
	Kept   bool // the server has room; otherwise such calls must not be sent

	session   Token
	keeper    string // address of another process that may know the replies, or routed; usually empty
	calls     uint64
	slots     uint16          // number of slots ever used
	abandoned []abandonedSlot // oldest first
}

// keepAbandoned is how long the reply of an abandoned call stays in its slot.  A client has as long
// to ask after its connection has broken.
const keepAbandoned = 2 * time.Minute

// abandonedSlot is a slot whose reply may still be asked for.
type abandonedSlot struct {
	index uint16
	since time.Time
}

func (a abandonedSlot) hasExpired() bool { return time.Since(a.since) >= keepAbandoned }

// NewCaller parses the server's annotation PCKA: a token and a keeper's address, or nothing.
func NewCaller(data []byte) (c Caller) {
	c.Needed = true
	if len(data) >= TokenBytes {
		c.session, c.Kept = ParseToken(data[:TokenBytes])
		c.keeper = string(data[TokenBytes:])
	}
	return c
}

// Slot is the client's view of one slot of a session.  It carries one call at a time.
type Slot struct {
	// Call is the id of the latest call, or 0 if its reply is not cached.
	Call uint64
	// Abandoned is set when the caller gave up.  The next call then uses another slot, because it
	// would overwrite a reply that may still be queried.
	Abandoned bool

	index uint16
	taken bool
}

// Next assigns and returns the id of the next call in p.
func (c *Caller) Next(p *Slot) uint64 {
	if p.Abandoned {
		c.abandoned = append(c.abandoned, abandonedSlot{p.index, time.Now()})
	}
	if p.Abandoned || !p.taken {
		p.Abandoned, p.taken = false, true
		p.index = c.takeSlot()
	}
	c.calls++
	p.Call = CallAt(p.index, c.calls)
	return p.Call
}

// takeSlot prefers an expired slot to a new one.  Otherwise each timeout would cost the server
// memory for as long as the connection lives.
func (c *Caller) takeSlot() uint16 {
	hasExpiredSlot := len(c.abandoned) > 0 && c.abandoned[0].hasExpired()
	if hasExpiredSlot || c.slots == MaxSlots {
		oldest := c.abandoned[0]
		c.abandoned = c.abandoned[1:]
		return oldest.index
	}
	c.slots++
	return c.slots - 1
}

// Name returns the text of a call's core.CallID, or "" for 0.
func (c *Caller) Name(call uint64) string {
	switch {
	case call == 0:
		return ""
	case c.keeper == "":
		return ID{c.session, call}.String()
	}
	return ID{c.session, call}.String() + "@" + c.keeper
}

// routed replaces the keeper's address if the client reaches the server through a router.
const routed = "*"

// Routed returns the annotation PCKA for a router's client whose calls are piped through c's
// connection.
func (c *Caller) Routed() []byte {
	if !c.Kept {
		return []byte{}
	}
	return append(c.session.Append(nil), routed...)
}

// SplitName splits a result of Name into the text of the [ID] and the keeper's address, which may be
// empty.  It also reports whether the call went through a router.
func SplitName(name string) (id, keeper string, isRouted bool) {
	id, keeper, _ = strings.Cut(name, "@")
	if keeper == routed {
		return id, "", true
	}
	return id, keeper, false
}

// WithoutNotes returns the name of the same call with Token.Noted cleared.
func WithoutNotes(name string) string {
	text, _, _ := SplitName(name)
	id, err := ParseID(text)
	if err != nil {
		return name
	}
	id.Noted = false
	return id.String() + name[len(text):]
}
