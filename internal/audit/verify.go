package audit

import (
	"bufio"
	"fmt"
	"os"
)

// Summary is what [Verify] found.
type Summary struct {
	Lines int    `json:"lines"`
	First uint64 `json:"first"` // number of the first line
	Last  uint64 `json:"last"`
	Chain string `json:"chain"` // of the last line
}

// Verify reads the files of a log, the oldest first.  Its error names the first line that does not
// follow the one before: a line is missing there, or was changed.  Lines that are missing at the
// end do not show: compare [Summary].Last and Chain with what an earlier Verify has told.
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
	for i := 1; lines.Scan(); i++ {
		var r Record
		body, told, err := parseLine(lines.Bytes(), &r)
		if err != nil {
			return fmt.Errorf("%s:%d: %w", name, i, err)
		}
		if s.Lines == 0 && r.Number > 1 { // older files are not here, so the first line has to be believed
			*chain = told
		} else if *chain = next(*chain, body[:len(body)-1]); *chain != told {
			return fmt.Errorf("%s:%d: the line does not follow the one before: lines are missing here, or were changed", name, i)
		}
		if s.Lines == 0 {
			s.First = r.Number
		}
		s.Lines++
		s.Last = r.Number
	}
	return lines.Err()
}
