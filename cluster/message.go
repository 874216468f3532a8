package cluster

import (
	"encoding/binary"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/transport"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/varint"
)

// peer is another node, by id and advertised address.
type peer struct {
	ID      string
	Address string
}

// status is a node's answer to a requestStatus.
type status struct {
	peer
	cluster   string // committed cluster id, empty if not known
	promise   string // cluster that the node is promised to, or joins
	bound     bool   // the promise holds permanently
	fresh     bool   // the node has no data, and is free to take part in forming a cluster
	round     uint64 // see storage.Identity.Round
	expect    uint64 // [Options].Expect
	term      uint64
	lastIndex uint64 // index of the last log entry
	applied   uint64
	leader    peer
}

// canAdmit reports whether the node is a member that can pass a request to join on to its leader.
func (s *status) canAdmit() bool { return s.cluster != "" && s.leader.ID != "" }

func (s *status) append(b []byte) []byte {
	for _, v := range []string{s.ID, s.Address, s.cluster, s.promise, s.leader.ID, s.leader.Address} {
		b = transport.AppendString(b, v)
	}
	b = varint.AppendBool(varint.AppendBool(b, s.bound), s.fresh)
	for _, v := range []uint64{s.round, s.expect, s.term, s.lastIndex, s.applied} {
		b = binary.AppendUvarint(b, v)
	}
	return b
}

func (s *status) parse(b []byte) error {
	f := transport.NewReader(b)
	for _, v := range []*string{&s.ID, &s.Address, &s.cluster, &s.promise, &s.leader.ID, &s.leader.Address} {
		*v = f.Text(transport.MaxString)
	}
	s.bound, s.fresh = f.Bool(), f.Bool()
	for _, v := range []*uint64{&s.round, &s.expect, &s.term, &s.lastIndex, &s.applied} {
		*v = f.Uint()
	}
	return f.End()
}

func (p *peer) append(b []byte) []byte {
	return transport.AppendString(transport.AppendString(b, p.ID), p.Address)
}

// parsePeer parses a message that is a peer and nothing else.
func parsePeer(b []byte) (peer, error) {
	f := transport.NewReader(b)
	p := peer{f.Text(transport.MaxString), f.Text(transport.MaxString)}
	return p, f.End()
}

// parseString parses a message that is a string and nothing else.
func parseString(b []byte) (string, error) {
	f := transport.NewReader(b)
	s := f.Text(transport.MaxString)
	return s, f.End()
}

// parseUint parses a message that is a number and nothing else.
func parseUint(b []byte) (uint64, error) {
	f := transport.NewReader(b)
	v := f.Uint()
	return v, f.End()
}

// progress is a voter's answer to a requestProgress, before a leadership transfer.
type progress struct {
	lastIndex uint64 // index of the last log entry
	clock     uint64 // milliseconds since the node was opened
}

func (p *progress) append(b []byte) []byte {
	return binary.AppendUvarint(binary.AppendUvarint(b, p.lastIndex), p.clock)
}

func (p *progress) parse(b []byte) error {
	f := transport.NewReader(b)
	p.lastIndex, p.clock = f.Uint(), f.Uint()
	return f.End()
}

func appendStrings(b []byte, list []string) []byte {
	size := binary.MaxVarintLen32
	for _, s := range list {
		size += 1 + len(s)
	}
	b = binary.AppendUvarint(slices.Grow(b, size), uint64(len(list)))
	for _, s := range list {
		b = transport.AppendString(b, s)
	}
	return b
}

// parseStrings parses a message that is a list of strings and nothing else.
func parseStrings(b []byte) ([]string, error) {
	f := transport.NewReader(b)
	n := f.Uint()
	list := slices.Grow([]string(nil), int(min(n, uint64(len(b)/16)))) // n is untrusted, so cap the allocation
	for ; n > 0 && f.Err() == nil; n-- {
		list = append(list, f.Text(transport.MaxString))
	}
	return list, f.End()
}

// withNumber is set in the code of a result whose Number follows.
const withNumber = 0x80

func appendResult(b []byte, r fsm.Result) []byte {
	code := byte(r.Code)
	if r.Number > 0 {
		code |= withNumber
	}
	b = append(b, code)
	b = binary.AppendVarint(b, int64(r.Count))
	b = binary.AppendUvarint(b, r.Revision)
	if r.Number > 0 {
		b = binary.AppendUvarint(b, r.Number)
	}
	return append(b, r.Text...)
}

func parseResult(b []byte) (fsm.Result, error) {
	f := transport.NewReader(b)
	code := f.Byte()
	r := fsm.Result{Code: fsm.Code(code &^ withNumber), Count: int(f.Int()), Revision: f.Uint()}
	if code&withNumber != 0 {
		r.Number = f.Uint()
	}
	err := f.Err()
	r.Text = string(f.Rest())
	return r, err
}
