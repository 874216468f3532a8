// Package textfile reads text that people write, whichever editor or shell saved it.
//
// Input is UTF-8, or UTF-16 with a byte order mark, which Windows PowerShell writes.  Lines end in
// LF, CRLF or CR.  The result is always UTF-8 with LF and without byte order marks, including those
// that concatenating files leaves at the start of a later line.  Other encodings are refused with
// an error that names the line; no error quotes the text, which may be secret.
package textfile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"unicode/utf8"

	"golang.org/x/text/transform"
)

const byteOrderMark = "\ufeff"

// Decode returns b as UTF-8 with LF line endings.
func Decode(b []byte) ([]byte, error) {
	b, err := normalize(b)
	if err != nil {
		return nil, err
	}
	n := 0
	for line := range bytes.Lines(b) {
		n++
		if err := checkUTF8(n, line); err != nil {
			return nil, err
		}
	}
	return b, nil
}

// normalize is [Decode] without the check for valid UTF-8.  It is for formats whose comments may be
// in any encoding.
func normalize(b []byte) ([]byte, error) {
	b, _, err := transform.Bytes(newDecoder(), b)
	if err != nil {
		return nil, err
	}
	if bytes.IndexByte(b, '\r') < 0 && !bytes.Contains(b, []byte(byteOrderMark)) {
		return b, nil
	}
	b = bytes.ReplaceAll(b, []byte("\r\n"), []byte("\n"))
	b = bytes.ReplaceAll(b, []byte("\r"), []byte("\n"))
	text := make([]byte, 0, len(b))
	for line := range bytes.Lines(b) {
		text = append(text, trimMarks(line)...)
	}
	return text, nil
}

func trimMarks(line []byte) []byte {
	for bytes.HasPrefix(line, []byte(byteOrderMark)) {
		line = line[len(byteOrderMark):]
	}
	return line
}

func checkUTF8(n int, line []byte) error {
	switch {
	case bytes.IndexByte(line, 0) >= 0:
		return fmt.Errorf("line %d: has a NUL byte: save it as UTF-8", n)
	case !utf8.Valid(line):
		return fmt.Errorf("line %d: not UTF-8 or valid UTF-16: save it as UTF-8", n)
	}
	return nil
}

// Read reads and decodes all of r, which may have at most limit bytes.
func Read(r io.Reader, limit int) ([]byte, error) {
	b, err := ReadAtMost(r, limit)
	if errors.Is(err, ErrTooLarge) {
		return nil, fmt.Errorf("more than %d bytes", limit)
	}
	if err != nil {
		return nil, err
	}
	return Decode(b)
}

// ReadFile is [Read] for a file.  Errors name the file.
func ReadFile(path string, limit int) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	b, err := Read(f, limit)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return b, nil
}

// Line is a line of a file, without the white space around it.
type Line struct {
	Number int // the first line is 1
	Text   string
}

// Lines decodes a file with one entry per line.  It skips blank lines and comments, which are lines
// that begin with # and may be in any encoding, and reports whether there were comments.
func Lines(b []byte) (lines []Line, hasComments bool, err error) {
	if b, err = normalize(b); err != nil {
		return nil, false, err
	}
	n := 0
	for line := range bytes.Lines(b) {
		n++
		if isComment(line) {
			hasComments = true
			continue
		}
		if err := checkUTF8(n, line); err != nil {
			return nil, false, err
		}
		if text := Trim(string(line)); text != "" {
			lines = append(lines, Line{n, text})
		}
	}
	return lines, hasComments, nil
}

// isComment reports whether a line begins with #.
func isComment(line []byte) bool {
	return bytes.HasPrefix(bytes.TrimLeftFunc(line, IsSpace), []byte("#"))
}
