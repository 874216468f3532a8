package msgpack

import (
	"encoding/binary"

	"github.com/pyro-cluster/pyro-cluster/core/internal/limits"
)

// AppendTarget appends the start of a request: the object id and the method name.
func AppendTarget(b []byte, object, method string) []byte {
	return AppendText(AppendText(append(b, 0x94), object), method)
}

// ScanTarget reads the object id and the method name of a request, which take n bytes; n is 0 if b
// is no request.
func ScanTarget(b []byte) (object, method []byte, n int) {
	if len(b) == 0 || b[0] != 0x94 {
		return nil, nil, 0
	}
	object, first := ScanText(b[1:])
	if first == 0 {
		return nil, nil, 0
	}
	method, second := ScanText(b[1+first:])
	if second == 0 {
		return nil, nil, 0
	}
	return object, method, 1 + first + second
}

// Arguments are the encoded positional arguments of a request.  They alias the message.
type Arguments struct {
	B []byte // values one after the other, whose structure was checked
	N int
}

// Scan sets a from the part of a request that follows the method name.  It returns false if that is
// malformed or has keyword arguments.
func (a *Arguments) Scan(b []byte) (ok bool) {
	a.B, a.N, ok = scanArguments(b)
	return ok
}

// IsPlain reports whether decoding the arguments cannot fail: their texts are UTF-8, they have no
// extension, and each map has text keys and does not stand for an object of a Python class.
func (a *Arguments) IsPlain() bool {
	_, ok := skipPlain(a.B, uint64(a.N))
	return ok
}

// classKey marks a map that Pyro decodes into an object.
const classKey = "__class__"

// skipPlain returns what follows the first count values of b, or false if one of them is not plain.
// [Check] has verified the lengths and the depth of b.
func skipPlain(b []byte, count uint64) (rest []byte, ok bool) {
	for range count {
		kind, n, size := ReadHead(b)
		b, ok = b[size:], true
		switch kind {
		case IsText:
			b, ok = b[n:], limits.IsUTF8(b[:n])
		case IsBin:
			b = b[n:]
		case IsArray:
			b, ok = skipPlain(b, n)
		case IsMap:
			for ; ok && n > 0; n-- {
				if key, size := ScanText(b); size == 0 || string(key) == classKey {
					return nil, false
				}
				b, ok = skipPlain(b, 2)
			}
		case IsExt:
			ok = false
		}
		if !ok {
			return nil, false
		}
	}
	return b, true
}

func scanArguments(b []byte) (args []byte, count int, ok bool) {
	switch {
	case len(b) > 0 && b[0]&0xf0 == 0x90:
		count, b = int(b[0]&0x0f), b[1:]
	case len(b) > 2 && b[0] == 0xdc:
		count, b = int(binary.BigEndian.Uint16(b[1:])), b[3:]
	default:
		return nil, 0, false
	}
	n, left := 0, count
	for ; left > 0 && n < len(b); left-- { // fast path for leading integers
		if c := b[n]; c < 0x80 || c >= 0xe0 {
			n++
		} else if c >= 0xcc && c <= 0xd3 {
			n += 1 + 1<<(c&3)
		} else {
			break
		}
	}
	if n >= len(b) {
		return nil, 0, false
	}
	if left > 0 {
		check := Check{Data: b[n:], AnyText: true}
		if check.Skip(uint64(left), 2) != nil {
			return nil, 0, false
		}
		n += check.Pos
	}
	return b[:n], count, len(b) == n+1 && (b[n] == 0x80 || b[n] == 0xc0) // no keywords, or None
}
