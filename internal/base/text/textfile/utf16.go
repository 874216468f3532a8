package textfile

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"unicode/utf16"
	"unicode/utf8"
)

var (
	errUTF32       = errors.New("the text is UTF-32: save it as UTF-8")
	errBrokenUTF16 = errors.New("the text begins as UTF-16, but is cut off or continues in another encoding: save it as UTF-8")
)

// mayBeWide reports whether a byte order mark of UTF-16 or UTF-32 can begin with this byte.
func mayBeWide(first byte) bool { return first == 0xff || first == 0xfe || first == 0 }

// toUTF8 converts r if it begins with a byte order mark of UTF-16.  It waits for more than one byte
// only if the first may belong to such a mark, so that a short line from a terminal is not held up.
func toUTF8(r *bufio.Reader) io.Reader {
	head, err := r.Peek(1)
	if err != nil {
		return failingReader{err}
	}
	if !mayBeWide(head[0]) {
		return r
	}
	head, err = r.Peek(4)
	switch {
	case err != nil && err != io.EOF:
		return failingReader{err}
	case string(head) == "\xff\xfe\x00\x00", string(head) == "\x00\x00\xfe\xff":
		return failingReader{errUTF32}
	case bytes.HasPrefix(head, []byte("\xff\xfe")):
		return &utf16Reader{r: r, order: binary.LittleEndian}
	case bytes.HasPrefix(head, []byte("\xfe\xff")):
		return &utf16Reader{r: r, order: binary.BigEndian}
	}
	return r
}

type failingReader struct{ err error }

func (f failingReader) Read([]byte) (int, error) { return 0, f.err }

// utf16Reader converts UTF-16 to UTF-8.  Unlike the decoder of golang.org/x/text, it fails on
// broken input instead of replacing it with U+FFFD.
type utf16Reader struct {
	r       *bufio.Reader
	order   binary.ByteOrder
	pending bytes.Buffer // converted, not yet read
	err     error
}

func (u *utf16Reader) Read(p []byte) (int, error) {
	for u.err == nil && (u.pending.Len() == 0 || (u.pending.Len() < len(p) && u.r.Buffered() >= 4)) {
		var r rune
		r, u.err = u.next()
		if u.err == nil {
			u.pending.WriteRune(r)
		}
	}
	if u.pending.Len() == 0 {
		return 0, u.err
	}
	return u.pending.Read(p)
}

func (u *utf16Reader) next() (rune, error) {
	first, err := u.unit()
	if err != nil || !utf16.IsSurrogate(first) {
		return first, err
	}
	second, err := u.unit()
	if err != nil && err != io.EOF {
		return 0, err
	}
	if r := utf16.DecodeRune(first, second); r != utf8.RuneError {
		return r, nil
	}
	return 0, errBrokenUTF16
}

func (u *utf16Reader) unit() (rune, error) {
	var b [2]byte
	_, err := io.ReadFull(u.r, b[:])
	if err == io.ErrUnexpectedEOF {
		err = errBrokenUTF16
	}
	return rune(u.order.Uint16(b[:])), err
}
