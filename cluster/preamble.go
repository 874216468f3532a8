package cluster

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/frames"
	"github.com/pyro-cluster/pyro-cluster/internal/varint"
	"github.com/pyro-cluster/pyro-cluster/internal/versions"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/storage"
)

// A connection between nodes begins with a preamble of the node that dialled, and an answer:
//
//	4 bytes  "PCLN"
//	1 byte   protocolVersion
//	2 bytes  length of the rest, big endian; all versions have the fields up to here
//	         preamble: kind, raft group, cluster id, own id, own address, id of the node that is
//	                   meant, lineage, last entry, whether the process begins (see process)
//	         answer:   status, cluster id, own id, text, lineage, last entry
//
// A string has its length as a uvarint before it.  A lineage has the number of its incarnations
// before it; all of them are uvarints, and so is the index of the last entry.  An empty cluster id
// is one that is not known yet.  An empty id of the node that is meant stands for any node.
const (
	preambleMagic   = "PCLN"
	protocolVersion = 2
	maxPreamble     = 4 << 10
)

// connKind says what a connection is for.
type connKind uint8

const (
	kindRaft    connKind = 1
	kindRequest connKind = 2
	kindProbe   connKind = 3 // only tells which node answers
)

// registryGroup is the raft group of the name server.  A node may come to have others.
const registryGroup = "registry"

type preamble struct {
	kind    connKind
	group   string
	cluster string
	id      string
	address string
	target  string
	lineage storage.History
	last    uint64
	begins  bool
}

func (p *preamble) process() process { return process{p.id, p.address, p.lineage, p.last, p.begins} }

// handshakeStatus is the verdict on a preamble.
type handshakeStatus uint8

const (
	statusOK           handshakeStatus = 0
	statusWrongCluster handshakeStatus = 1
	statusVersion      handshakeStatus = 2
	// statusRemoved says that the node that dialled was removed from the cluster.
	statusRemoved handshakeStatus = 3
	// statusRefused refuses for now: the answering node is not the one that was meant, has no such
	// raft group, or is no member of that cluster yet.
	statusRefused handshakeStatus = 4
	// statusDuplicate says that another process runs the node that dialled.
	statusDuplicate handshakeStatus = 5
	// statusRolledBack says that the node that dialled has lost entries that it had acknowledged.
	statusRolledBack handshakeStatus = 6
)

type handshakeReply struct {
	status  handshakeStatus
	cluster string
	id      string
	text    string
	lineage storage.History
	last    uint64
}

// errRefused is the error of a handshake that may succeed later.
var errRefused = errors.New("connection refused by node")

// err returns what the answer means to the node that dialled.
func (r *handshakeReply) err(cluster string) error {
	switch r.status {
	case statusOK:
		if cluster != "" && r.cluster != "" && cluster != r.cluster {
			return fmt.Errorf("%w: own cluster %s, that of node %s is %s",
				ErrWrongCluster, cluster, r.id, r.cluster)
		}
		return nil
	case statusWrongCluster:
		return fmt.Errorf("%w: node %s: %s", ErrWrongCluster, r.id, r.text)
	case statusRemoved:
		return fmt.Errorf("%w: node %s: %s", ErrRemoved, r.id, r.text)
	default:
		return fmt.Errorf("%w %s: %s", errRefused, r.id, r.text)
	}
}

func (p *preamble) append(b []byte) []byte {
	b = append(b, byte(p.kind))
	for _, s := range []string{p.group, p.cluster, p.id, p.address, p.target} {
		b = appendString(b, s)
	}
	return varint.AppendBool(appendLineage(b, p.lineage, p.last), p.begins)
}

func (p *preamble) parse(b []byte) error {
	f := newReader(b)
	p.kind = connKind(f.Byte())
	for _, s := range []*string{&p.group, &p.cluster, &p.id, &p.address, &p.target} {
		*s = f.Text(maxString)
	}
	p.lineage, p.last, p.begins = readLineage(f), f.Uint(), f.Bool()
	return f.End()
}

func (r *handshakeReply) append(b []byte) []byte {
	b = append(b, byte(r.status))
	for _, s := range []string{r.cluster, r.id, r.text} {
		b = appendString(b, s)
	}
	return appendLineage(b, r.lineage, r.last)
}

func (r *handshakeReply) parse(b []byte) error {
	f := newReader(b)
	r.status = handshakeStatus(f.Byte())
	for _, s := range []*string{&r.cluster, &r.id, &r.text} {
		*s = f.Text(maxString)
	}
	r.lineage, r.last = readLineage(f), f.Uint()
	return f.End()
}

func writeHello(w io.Writer, body []byte) error {
	b := append([]byte(preambleMagic), protocolVersion)
	b = binary.BigEndian.AppendUint16(b, uint16(len(body)))
	_, err := w.Write(append(b, body...))
	return err
}

// errProtocol means that the other side is no node of ours, or has another version.
var errProtocol = frames.ErrProtocol

// versionError is the version of the node protocol that a peer has in place of this node's.  Nodes
// of different versions do not talk to each other.
type versionError byte

func (v versionError) Error() string {
	if v < protocolVersion {
		return versions.OlderProtocol
	}
	return versions.NewerProtocol
}

func (versionError) Unwrap() error { return errProtocol }

// readHello reads a preamble or an answer.  It returns the body, and the version that the other
// side has.
func readHello(r io.Reader) (version byte, body []byte, err error) {
	h := make([]byte, 7)
	if _, err := io.ReadFull(r, h); err != nil {
		return 0, nil, err
	}
	n := int(binary.BigEndian.Uint16(h[5:]))
	if string(h[:4]) != preambleMagic || n > maxPreamble {
		return 0, nil, fmt.Errorf("%w: got % x", errProtocol, h)
	}
	body = make([]byte, n)
	_, err = io.ReadFull(r, body)
	return h[4], body, err
}

func readLineage(f *varint.Reader) storage.History {
	n := f.Uint()
	if n > storage.MaxHistory {
		f.Fail()
		return nil
	}
	var l storage.History
	for range n {
		l = append(l, f.Uint())
	}
	return l
}

func appendLineage(b []byte, l storage.History, last uint64) []byte {
	b = binary.AppendUvarint(b, uint64(len(l)))
	for _, i := range l {
		b = binary.AppendUvarint(b, i)
	}
	return binary.AppendUvarint(b, last)
}
