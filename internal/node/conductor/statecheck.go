package conductor

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/pyro-cluster/pyro-cluster/core/pipeline"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// errUnsavable is wrapped by every error that [checkState] finds in a state.
var errUnsavable = errors.New("the state cannot be saved")

// unsavable returns an [errUnsavable] with its cause and the remedy.
func unsavable(get, format string, args ...any) error {
	if get == joinedGet { // the package's own method, whose error has the remedy
		return fmt.Errorf("%w: %s", errUnsavable, fmt.Sprintf(format, args...))
	}
	return fmt.Errorf("%w: %s; let %s return plain data, or bytes that the class encodes itself", errUnsavable, fmt.Sprintf(format, args...), get)
}

// checkState returns an [errUnsavable] if state, the reply to pipeline.NewRequest(get), is an
// exception or is known not to reach the member's setter unchanged.  It never decodes the state,
// and changes nothing at the member.
//
// Marshal encodes every object with a buffer as bytes: an array.array, a numpy array or number.  So
// if the state contains bytes, checkState calls ask once, for the same state in serpent.  ask must
// run its request on the member before any other call; its errors are returned unchanged.  A nil
// ask omits that check.
func checkState(state *pipeline.Reply, get string, ask func(*pipeline.Request) (*pipeline.Reply, error)) error {
	if err := state.Err(); err != nil {
		if get == joinedGet { // the getter is internal, so the message omits its name
			return unsavable(get, "%s", python.ExceptionOf(err).Text())
		}
		return unsavable(get, "%s raises %v", get, err)
	}
	scan, err := scanState(state)
	switch {
	case err != nil:
		return unsavable(get, "%v", err)
	case scan.flaw != "":
		return unsavable(get, "%s", scan.flaw)
	case scan.innerBytes == 0 || ask == nil:
		return nil
	}
	request, err := pipeline.NewRequestIn(python.Serpent{}, get)
	if err != nil {
		return err
	}
	second, err := ask(request)
	if err != nil {
		return err
	}
	const changed = "it has a value that would come back as bytes, such as an array.array or a numpy array or number"
	text, _ := second.Payload()
	if err := second.Err(); err != nil {
		if bytes.Contains(text, []byte("how to serialize class")) {
			return unsavable(get, "%s (%v)", changed, err)
		}
		return nil // serpent also refuses some plain data, such as None as a key
	}
	if countSerpentBytes(text) < scan.innerBytes {
		return unsavable(get, changed)
	}
	return nil
}

// countSerpentBytes returns how many values of type bytes a serpent text has: dicts with the
// encoding base64 or, with SERPENT_BYTES_REPR, literals.  It does not parse the text, since serpent
// writes some plain data that it cannot read, such as bytes as keys.
func countSerpentBytes(text []byte) (n uint64) {
	for i := 0; i < len(text); i++ {
		quote := text[i]
		if quote != '\'' && quote != '"' {
			continue
		}
		if (i > 0 && text[i-1] == 'b') || hasBase64Mark(text[i:]) {
			n++
		}
		for i++; i < len(text) && text[i] != quote; i++ {
			if text[i] == '\\' {
				i++
			}
		}
	}
	return n
}

// hasBase64Mark reports whether text begins with the item that marks a dict as bytes.  Python writes
// a space in it, and Go none.
func hasBase64Mark(text []byte) bool {
	rest, ok := bytes.CutPrefix(text, []byte("'encoding':"))
	return ok && bytes.HasPrefix(bytes.TrimLeft(rest, " "), []byte("'base64'"))
}

// sameState reports whether two replies to pipeline.NewRequest(get) are equal states, ignoring the
// order of dicts and sets.  It compares 64-bit hashes, so that large states need no extra memory.
func sameState(a, b *pipeline.Reply) bool {
	if a.Same(b) {
		return true
	}
	x, errX := scanState(a)
	y, errY := scanState(b)
	return errX == nil && errY == nil && a.Err() == nil && b.Err() == nil && x.hash == y.hash
}
