package relay

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"strings"
	"unicode/utf8"

	"github.com/pyro-cluster/pyro-cluster/core/internal/msgpack"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// target is the object and the method that a request calls.
type target struct {
	object, method string
	// start and end are the offsets of the encoded object id in the payload.  They are 0 if changing
	// the id requires re-encoding the whole request.
	start, end int
	odd        bool // the payload is not laid out as Pyro writes it
}

// findTarget returns the target of a request.  It reads the arguments only if the payload does not
// look as Pyro writes it.
func findTarget(s python.Serializer, payload []byte) (target, error) {
	var t target
	var ok bool
	switch s.Name() {
	case "serpent":
		t, ok = serpentTarget(payload)
	case "marshal":
		t, ok = marshalTarget(payload)
	case "json":
		t, ok = jsonTarget(payload)
	case "msgpack":
		t, ok = msgpackTarget(payload)
	}
	if ok {
		return t, nil
	}
	r, err := s.ParseRequest(payload)
	return target{object: r.Object, method: r.Method, odd: true}, err
}

// appendFor appends the request in payload, whose target is t, with its object id replaced.  It
// copies the encoded arguments if it can, and otherwise re-encodes the request.
func (t *target) appendFor(dst []byte, s python.Serializer, payload []byte, object string) ([]byte, error) {
	if t.end > 0 {
		if out, ok := appendID(append(dst, payload[:t.start]...), s.Name(), object); ok {
			return append(out, payload[t.end:]...), nil
		}
	}
	r, err := python.InOrder(s).ParseRequest(payload)
	if err != nil {
		return dst, err
	}
	r.Object = object
	return s.AppendRequest(dst, r)
}

// appendID appends an object id in the serializer's encoding.  It returns false if it cannot, as for
// a serpent id that needs escapes.
func appendID(dst []byte, serializer, id string) ([]byte, bool) {
	switch serializer {
	case "serpent":
		needsEscapes := strings.ContainsAny(id, "'\\\x00\r\n")
		if needsEscapes {
			return dst, false
		}
		return append(append(append(dst, '\''), id...), '\''), true
	case "marshal": // the reference flag keeps later reference numbers valid
		dst = binary.LittleEndian.AppendUint32(append(dst, 'u'|marshalFlagRef), uint32(len(id)))
		return append(dst, id...), true
	case "json":
		dst, err := python.JSON{}.AppendValue(dst, id)
		return dst, err == nil
	}
	return msgpack.AppendText(dst, id), true
}

// serpentTarget reads "# serpent utf-8 python3.2\n('object','method',".  To Python a carriage
// return ends the first line, too.
func serpentTarget(b []byte) (t target, ok bool) {
	start := bytes.IndexByte(b, '\n') + 2
	if start < 2 || start > len(b) || b[0] != '#' || b[start-1] != '(' || bytes.IndexByte(b[:start], '\r') >= 0 {
		return t, false
	}
	text := func(at int) (string, int) {
		if at >= len(b) || (b[at] != '\'' && b[at] != '"') {
			return "", 0
		}
		n := bytes.IndexByte(b[at+1:], b[at])
		if n < 0 || bytes.IndexByte(b[at+1:at+1+n], '\\') >= 0 {
			return "", 0
		}
		return string(b[at+1 : at+1+n]), at + n + 2
	}
	t.start = start
	t.object, t.end = text(start)
	if t.end == 0 || t.end >= len(b) || b[t.end] != ',' {
		return t, false
	}
	var end int
	t.method, end = text(t.end + 1)
	// The comma is required, because Python would join an adjacent string literal to the name.
	return t, end > 0 && end < len(b) && b[end] == ','
}

// marshalFlagRef marks a value to which later ones may refer by its number.
const marshalFlagRef = 0x80

// marshalTarget reads a tuple that begins with two strings.  Python may write an argument that
// equals the object id as a reference to the id.  Replacing the id in place would then change that
// argument too, so start and end are 0 in that case.
func marshalTarget(b []byte) (t target, ok bool) {
	if len(b) < 6 {
		return t, false
	}
	number := uint32(b[0] >> 7) // the id's reference number: 1 if the tuple took number 0
	switch b[0] &^ marshalFlagRef {
	case ')':
		t.start = 2
	case '(':
		t.start = 5
	default:
		return t, false
	}
	text := func(at int) (string, int) {
		if at+5 > len(b) {
			return "", 0
		}
		var n, head int
		switch b[at] &^ marshalFlagRef {
		case 'z', 'Z':
			n, head = int(b[at+1]), 2
		case 'a', 'A', 'u', 't':
			n, head = int(binary.LittleEndian.Uint32(b[at+1:])), 5
		default:
			return "", 0
		}
		if n > len(b)-at-head {
			return "", 0
		}
		text := string(b[at+head : at+head+n])
		if b[at]&^marshalFlagRef != 'u' && strings.ContainsFunc(text, func(r rune) bool { return r >= utf8.RuneSelf }) {
			return "", 0 // Python takes each byte for a character
		}
		return text, at + head + n
	}
	t.object, t.end = text(t.start)
	if t.end == 0 {
		return t, false
	}
	var end int
	t.method, end = text(t.end)
	if end == 0 {
		return t, false
	}
	reference := binary.LittleEndian.AppendUint32([]byte{'r'}, number)
	if b[t.start]&marshalFlagRef == 0 || bytes.Contains(b[end:], reference) {
		t.start, t.end = 0, 0
	}
	return t, true
}

// jsonTarget reads {"object": "...", "method": "...",.
func jsonTarget(b []byte) (t target, ok bool) {
	text := func(at int, key string) (start, end int, text string) {
		rest, found := bytes.CutPrefix(b[at:], []byte(key))
		if !found {
			return 0, 0, ""
		}
		rest = bytes.TrimLeft(rest, " ")
		start = len(b) - len(rest)
		n := 1
		for n < len(rest) && rest[n] != '"' {
			if rest[n] == '\\' {
				n++
			}
			n++
		}
		if n >= len(rest) || json.Unmarshal(rest[:n+1], &text) != nil {
			return 0, 0, ""
		}
		return start, start + n + 1, text
	}
	t.start, t.end, t.object = text(0, `{"object":`)
	if t.end == 0 || t.end+2 > len(b) || b[t.end] != ',' {
		return t, false
	}
	next := t.end + 1
	if b[next] == ' ' {
		next++
	}
	var end int
	_, end, t.method = text(next, `"method":`)
	if end == 0 {
		return t, false
	}
	// A later duplicate key, perhaps written with escapes, would override the one read here.
	for _, again := range []string{`"object"`, `"method"`, `\u006`, `\u007`} {
		if bytes.Contains(b[end:], []byte(again)) {
			return t, false
		}
	}
	return t, true
}

// msgpackTarget reads an array of four that begins with two texts.
func msgpackTarget(b []byte) (t target, ok bool) {
	if len(b) == 0 || b[0] != 0x94 {
		return t, false
	}
	object, n := msgpack.ScanText(b[1:])
	if n == 0 {
		return t, false
	}
	method, m := msgpack.ScanText(b[1+n:])
	return target{object: string(object), method: string(method), start: 1, end: 1 + n}, m > 0
}
