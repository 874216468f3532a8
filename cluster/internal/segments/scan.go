package segments

import (
	"fmt"
	"io"

	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// Scan reads what [Held.Write] has written, and calls visit with the events of the named topics, in
// order.  It skips the events of a segment from its first damaged one on.
func Scan(r io.Reader, v *fsm.View, topics map[string]bool, visit func(topic string, e *fsm.Event)) error {
	left := len(topics)
	for t := range v.Topics("") {
		if left == 0 {
			break
		}
		for s := range t.Segments(0) {
			content, err := nextSegment(r, &s, topics[t.Name])
			if err != nil {
				return fmt.Errorf("segments: read events of topic %q: %w", t.Name, err)
			}
			for len(content) > 0 {
				e, size, err := fsm.ParseEvent(content)
				if err != nil || size == 0 {
					break
				}
				if e.Number >= t.First {
					visit(t.Name, &e)
				}
				content = content[size:]
			}
		}
		if topics[t.Name] {
			left--
		}
	}
	return nil
}

// nextSegment consumes one segment.  It returns no content if that is unwanted or was lost.
func nextSegment(r io.Reader, s *fsm.Segment, isWanted bool) ([]byte, error) {
	var isPresent [1]byte
	if _, err := io.ReadFull(r, isPresent[:]); err != nil || isPresent[0] == 0 {
		return nil, err
	}
	if !isWanted {
		_, err := io.CopyN(io.Discard, r, int64(s.Bytes))
		return nil, err
	}
	return io.ReadAll(io.LimitReader(r, int64(s.Bytes)))
}
