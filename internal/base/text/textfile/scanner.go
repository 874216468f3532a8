package textfile

import (
	"bufio"
	"bytes"
	"fmt"
	"io"

	"golang.org/x/text/transform"
)

// Scanner decodes a stream line by line, and returns each line as soon as it is complete.  It is
// used like a [bufio.Scanner], but never returns a line that an error cut short.
type Scanner struct {
	// SkipComments skips lines that begin with #, in whatever encoding they are, as [Lines] does.
	SkipComments bool

	r       *bufio.Reader // the input as UTF-8
	limit   int
	line    []byte
	number  int
	afterCR bool // an LF that follows belongs to the previous line
	err     error
}

// NewScanner returns a scanner for lines of at most limit bytes.
func NewScanner(r io.Reader, limit int) *Scanner {
	return &Scanner{r: bufio.NewReader(transform.NewReader(r, newDecoder())), limit: limit}
}

// Scan advances to the next line.  It returns false at the end of the input or after an error.
func (s *Scanner) Scan() bool {
	for more := true; more; more = s.SkipComments && isComment(s.line) {
		if s.err != nil {
			return false
		}
		s.number++
		s.err = s.readLine()
		s.line = trimMarks(s.line)
		if s.err != nil && (s.err != io.EOF || len(s.line) == 0) {
			return false
		}
	}
	if err := checkUTF8(s.number, s.line); err != nil {
		s.err = err
		return false
	}
	return true
}

func (s *Scanner) readLine() error {
	s.line = s.line[:0]
	for {
		if _, err := s.r.Peek(1); err != nil {
			return err
		}
		chunk, _ := s.r.Peek(s.r.Buffered())
		skipLF := s.afterCR && chunk[0] == '\n'
		s.afterCR = false
		if skipLF {
			s.r.Discard(1)
			continue
		}
		end := bytes.IndexAny(chunk, "\r\n")
		complete := end >= 0
		if !complete {
			end = len(chunk)
		}
		s.line = append(s.line, chunk[:end]...)
		if len(s.line) > s.limit {
			return fmt.Errorf("line %d: longer than %d bytes", s.number, s.limit)
		}
		if complete {
			s.afterCR = chunk[end] == '\r'
			s.r.Discard(end + 1)
			return nil
		}
		s.r.Discard(end)
	}
}

// Text returns the current line without its line ending.
func (s *Scanner) Text() string { return string(s.line) }

// Line returns the number of the current line, from 1.
func (s *Scanner) Line() int { return s.number }

// Err returns the error that ended the scan, or nil at the end of the input.
func (s *Scanner) Err() error {
	if s.err == io.EOF {
		return nil
	}
	return s.err
}
