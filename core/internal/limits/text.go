package limits

import "unicode/utf8"

// shortText is the length below which [utf8.Valid] checks most of its input byte by byte.
const shortText = 256

// IsUTF8 is [utf8.Valid], and more than twice as fast for a URI in ASCII (BenchmarkIsUTF8).
func IsUTF8(b []byte) bool { return isShortASCII(b) || utf8.Valid(b) }

// IsUTF8String is IsUTF8 for a string.
func IsUTF8String(s string) bool { return isShortASCII(s) || utf8.ValidString(s) }

// isShortASCII reports whether s is ASCII, checking eight bytes at a time.  It returns false if s
// has fewer than 8 bytes, or shortText and more.
func isShortASCII[T string | []byte](s T) bool {
	if len(s) < 8 || len(s) >= shortText {
		return false
	}
	all := word(s[len(s)-8:])
	for ; len(s) > 8; s = s[8:] {
		all |= word(s)
	}
	return all&0x8080808080808080 == 0
}

// IsGraphicASCII reports whether s has at least eight bytes, none of which is a blank, a control
// character or beyond ASCII.
func IsGraphicASCII(s string) bool {
	if len(s) < 8 {
		return false
	}
	// found sets the high bit of each invalid byte: the subtraction sets it for a byte below '!',
	// and a byte above '~' has it before or after the addition.  Only an invalid byte can carry into
	// its neighbor, so there are no false positives.
	const ones = 0x0101010101010101
	found := func(w uint64) uint64 { return w | (w - '!'*ones) | (w + ones) }
	all := found(word(s[len(s)-8:]))
	for ; len(s) > 8; s = s[8:] {
		all |= found(word(s))
	}
	return all&(0x80*ones) == 0
}

// word returns the first eight bytes of s.  The compiler makes one instruction of it.
func word[T string | []byte](s T) uint64 {
	_ = s[7]
	return uint64(s[0]) | uint64(s[1])<<8 | uint64(s[2])<<16 | uint64(s[3])<<24 |
		uint64(s[4])<<32 | uint64(s[5])<<40 | uint64(s[6])<<48 | uint64(s[7])<<56
}
