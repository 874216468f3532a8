package audit

import (
	"bufio"
	"errors"
	"fmt"
	"os"
)

// Summary is the result of [Verify].
type Summary struct {
	Lines int    `json:"lines"`
	First uint64 `json:"first"` // number of the first line
	Last  uint64 `json:"last"`
	Chain string `json:"chain"` // hash of the last line
}

// Verify checks the hash chain of a log's files, oldest first.  Its error names the first line where
// the chain breaks.  It cannot detect lines missing at the end: compare [Summary].Last and Chain with
// an earlier result.
func Verify(files ...string) (Summary, error) {
	var s Summary
	chain := ""
	for _, name := range files {
		if err := s.add(name, &chain); err != nil {
			return s, err
		}
	}
	s.Chain = chain
	return s, nil
}

func (s *Summary) add(name string, chain *string) error {
	f, err := os.Open(name)
	if err != nil {
		return err
	}
	defer f.Close()
	lines := bufio.NewScanner(f)
	lines.Buffer(nil, maxLineBytes)
	i := 1
	for ; lines.Scan(); i++ {
		var r Record
		body, told, err := parseLine(lines.Bytes(), &r)
		if err != nil {
			return fmt.Errorf("%s:%d: %w", name, i, err)
		}
		if i == 1 && r.Number == 1 && s.Lines > 0 {
			return fmt.Errorf("%s:1: a new chain begins here: the files are not given oldest first, or the log was replaced, or rotated while the node was stopped", name)
		}
		if s.Lines == 0 && r.Number > 1 { // older files are absent, so the first line is trusted
			*chain = told
		} else {
			*chain = next(*chain, body[:len(body)-1])
		}
		if *chain != told {
			return fmt.Errorf("%s:%d: the line does not follow the one before: lines are missing here, or were changed", name, i)
		}
		if s.Lines == 0 {
			s.First = r.Number
		}
		s.Lines++
		s.Last = r.Number
	}
	if errors.Is(lines.Err(), bufio.ErrTooLong) {
		return fmt.Errorf("%s:%d: the line has more than %d MiB, which no node writes: the file is damaged, or is no audit log", name, i, maxLineBytes>>20)
	}
	return lines.Err()
}
