package broker

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/topic"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/varint"
)

const (
	maxInterest    = 4096      // patterns that a node announces; with more, it asks for all topics
	maxInterestLen = 128 << 10 // the same limit in bytes
)

// interest is the set of patterns that this node's streams subscribe to, as it is announced to the
// other nodes.
type interest struct {
	patterns map[string]streamCount
	version  uint64 // grows with each change
}

// streamCount counts the streams that have a pattern.
type streamCount struct{ all, blocking int }

// change adds by, which may be negative, to the number of streams with a pattern.
func (i *interest) change(p topic.Pattern, blocking bool, by int) {
	if i.patterns == nil {
		i.patterns = map[string]streamCount{}
	}
	key := p.String()
	n := i.patterns[key]
	n.all += by
	if blocking {
		n.blocking += by
	}
	i.patterns[key] = n
	if n.all == 0 {
		delete(i.patterns, key)
	}
	i.version++
}

// interestKind says how a batch between nodes encodes the interest.
type interestKind uint8

const (
	interestSame interestKind = 0
	interestList interestKind = 1
	interestAll  interestKind = 2 // too many patterns to list
)

// append encodes the interest for a node that has acknowledged version acked:
//
//	1 byte   interestKind; nothing follows interestSame
//	uvarint  version; nothing follows that of interestAll
//	uvarint  count of patterns, each of them: 1 byte, which is 1 if publishers wait; string
func (i *interest) append(b []byte, acked uint64) []byte {
	if i.version == acked {
		return append(b, byte(interestSame))
	}
	bytes := 0
	for key := range i.patterns {
		bytes += len(key) + 3
	}
	if len(i.patterns) > maxInterest || bytes > maxInterestLen {
		return binary.AppendUvarint(append(b, byte(interestAll)), i.version)
	}
	b = binary.AppendUvarint(append(b, byte(interestList)), i.version)
	b = binary.AppendUvarint(b, uint64(len(i.patterns)))
	for key, n := range i.patterns {
		b = varint.AppendBytes(varint.AppendBool(b, n.blocking > 0), key)
	}
	return b
}

// remoteInterest is the decoded interest of another node.
type remoteInterest struct {
	kind     interestKind
	version  uint64
	patterns []topic.Pattern
	waits    []topic.Pattern // the patterns that have the policy Block
}

func (i *remoteInterest) parse(r *varint.Reader) error {
	i.kind = interestKind(r.Byte())
	switch i.kind {
	case interestSame:
		return r.Err()
	case interestAll:
		i.version = r.Uint()
		i.patterns = everything()
		return r.Err()
	case interestList:
	default:
		return fmt.Errorf("%w: interest of kind %d", protocol.ErrMalformed, i.kind)
	}
	i.version = r.Uint()
	n := r.Uint()
	if n > maxInterest {
		r.Fail()
		return r.Err()
	}
	for range n {
		waits := r.Bool()
		p, err := topic.FromString(r.Text(topic.MaxPatternBytes))
		if err := errors.Join(r.Err(), err); err != nil {
			return err
		}
		i.patterns = append(i.patterns, p)
		if waits {
			i.waits = append(i.waits, p)
		}
	}
	return nil
}

// everything is the interest in all topics but those of the cluster itself.
func everything() []topic.Pattern {
	all, err := topic.Parse(">")
	if err != nil {
		panic(err) // it is a constant
	}
	return []topic.Pattern{all}
}
