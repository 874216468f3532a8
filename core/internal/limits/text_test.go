package limits

import (
	"bytes"
	"testing"
	"unicode/utf8"
)

// A byte that is no ASCII is seen at each place of a text of each length.
func TestIsUTF8(t *testing.T) {
	t.Parallel()
	for n := range shortText + 10 {
		for _, other := range []string{"", "\x80", "é"} {
			for at := range n + 1 {
				b := bytes.Repeat([]byte{'a'}, n)
				copy(b[at:], other)
				if want := utf8.Valid(b); IsUTF8(b) != want || IsUTF8String(string(b)) != want {
					t.Fatalf("%q: got %t and %t, want %t", b, IsUTF8(b), IsUTF8String(string(b)), want)
				}
			}
		}
	}
}

// BenchmarkIsUTF8 compares with the standard library, for a text as long as a URI.
func BenchmarkIsUTF8(b *testing.B) {
	text := bytes.Repeat([]byte{'a'}, 56)
	for name, valid := range map[string]func([]byte) bool{"own": IsUTF8, "standard": utf8.Valid} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				valid(text)
			}
		})
	}
}

func TestIsGraphicASCII(t *testing.T) {
	t.Parallel()
	for _, filler := range []string{"!", "~"} {
		for c := range 256 {
			for at := range 19 {
				s := bytes.Repeat([]byte(filler), 19)
				s[at] = byte(c)
				if got, want := IsGraphicASCII(string(s)), '!' <= c && c <= '~'; got != want {
					t.Fatalf("%q: got %v, want %v", s, got, want)
				}
			}
		}
	}
}
