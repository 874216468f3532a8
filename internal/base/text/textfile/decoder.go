package textfile

import (
	"bytes"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// newDecoder converts UTF-16 with a byte order mark to UTF-8, and passes other bytes on unchanged.
// Invalid input gives invalid output, so that the caller can refuse it, or ignore it in a comment.
func newDecoder() transform.Transformer {
	return &decoder{Transformer: unicode.BOMOverride(transform.Nop)}
}

type decoder struct {
	transform.Transformer
	hasBegun bool
}

func (d *decoder) Transform(dst, src []byte, atEOF bool) (nDst, nSrc int, err error) {
	// The library waits for three bytes at the start, which would hold up a first line such as "1\n".
	isShortFirstLine := !d.hasBegun && len(src) < 3 && bytes.ContainsAny(src, "\r\n")
	nDst, nSrc, err = d.Transformer.Transform(dst, src, atEOF || isShortFirstLine)
	d.hasBegun = d.hasBegun || nSrc > 0

	// The library has no error for broken UTF-16.  It writes U+FFFD, which would alter a secret silently.
	if text := dst[:nDst]; countReplacements(text) > countReplacements(src[:nSrc]) {
		copy(text, bytes.ReplaceAll(text, []byte("\ufffd"), []byte("\xff\xff\xff")))
	}
	return nDst, nSrc, err
}

// countReplacements counts U+FFFD, as UTF-8 and the two byte orders of UTF-16 spell it.
func countReplacements(b []byte) int {
	return bytes.Count(b, []byte("\ufffd")) + bytes.Count(b, []byte("\xfd\xff")) + bytes.Count(b, []byte("\xff\xfd"))
}
