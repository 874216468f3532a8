package transport

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/varint"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/versions"
)

// A connection between nodes begins with a hello of the node that dialed, and an answer:
//
//	4 bytes  "PCLN"
//	1 byte   ProtocolVersion
//	2 bytes  length of the rest, big endian; all versions have the fields up to here
//	         preamble: kind, raft group, cluster id, own id, own address, id of the node that is
//	                   meant, lineage, last entry, whether the process begins (see process)
//	         answer:   status, cluster id, own id, text, lineage, last entry
//
// A string has its length as a uvarint before it.  A history has the number of its incarnations
// before it; all of them are uvarints, and so is the index of the last entry.  An empty cluster id is
// one that is not known yet.  An empty target id stands for any node.
const (
	Magic           = "PCLN"
	ProtocolVersion = 2
	// MaxHistory is how many incarnations a handshake carries at most.
	MaxHistory        = 128
	maxHandshakeBytes = 4 << 10
)

// ConnKind says what a connection is for.
type ConnKind uint8

const (
	KindRaft    ConnKind = 1
	KindRequest ConnKind = 2
	KindProbe   ConnKind = 3 // only identifies the node that answers
)

// RegistryGroup is the raft group of the name server.  The handshake leaves room for other groups.
const RegistryGroup = "registry"

// Hello is the dialing node's handshake message.
type Hello struct {
	Kind     ConnKind
	Group    string
	Cluster  string
	ID       string
	Address  string
	Target   string
	History  []uint64
	Last     uint64
	Starting bool
}

// Status is the verdict on a hello.
type Status uint8

const (
	StatusOK           Status = 0
	StatusWrongCluster Status = 1
	StatusVersion      Status = 2
	// StatusRemoved says that the node that dialed was removed from the cluster.
	StatusRemoved Status = 3
	// StatusRefused is a temporary refusal: the answering node is not the target, has no such raft
	// group, or is no member of that cluster yet.
	StatusRefused Status = 4
	// StatusDuplicate says that another process runs the node that dialed.
	StatusDuplicate Status = 5
	// StatusRolledBack says that the node that dialed has lost entries that it had acknowledged.
	StatusRolledBack Status = 6
)

// Reply is the accepting node's answer to a [Hello].
type Reply struct {
	Status  Status
	Cluster string
	ID      string
	Text    string
	History []uint64
	Last    uint64
}

// errRefused is the error of a handshake that may succeed later.
var errRefused = errors.New("connection refused by node")

// err returns the dialing node's error for a reply, or nil if the connection is accepted.
func (r *Reply) err(cluster string) error {
	switch r.Status {
	case StatusOK:
		if cluster != "" && r.Cluster != "" && cluster != r.Cluster {
			return fmt.Errorf("%w: own cluster %s, that of node %s is %s",
				ErrWrongCluster, cluster, r.ID, r.Cluster)
		}
		return nil
	case StatusWrongCluster:
		return fmt.Errorf("%w: node %s: %s", ErrWrongCluster, r.ID, r.Text)
	case StatusRemoved:
		return fmt.Errorf("%w: node %s: %s", ErrRemoved, r.ID, r.Text)
	default:
		return fmt.Errorf("%w %s: %s", errRefused, r.ID, r.Text)
	}
}

// Append appends the encoded hello.
func (p *Hello) Append(b []byte) []byte {
	b = append(b, byte(p.Kind))
	for _, s := range []string{p.Group, p.Cluster, p.ID, p.Address, p.Target} {
		b = AppendString(b, s)
	}
	return varint.AppendBool(appendHistory(b, p.History, p.Last), p.Starting)
}

// Parse decodes what Append wrote.
func (p *Hello) Parse(b []byte) error {
	f := NewReader(b)
	p.Kind = ConnKind(f.Byte())
	for _, s := range []*string{&p.Group, &p.Cluster, &p.ID, &p.Address, &p.Target} {
		*s = f.Text(MaxString)
	}
	p.History, p.Last, p.Starting = readHistory(f), f.Uint(), f.Bool()
	return f.End()
}

// Append appends the encoded reply.
func (r *Reply) Append(b []byte) []byte {
	b = append(b, byte(r.Status))
	for _, s := range []string{r.Cluster, r.ID, r.Text} {
		b = AppendString(b, s)
	}
	return appendHistory(b, r.History, r.Last)
}

// Parse decodes what Append wrote.
func (r *Reply) Parse(b []byte) error {
	f := NewReader(b)
	r.Status = Status(f.Byte())
	for _, s := range []*string{&r.Cluster, &r.ID, &r.Text} {
		*s = f.Text(MaxString)
	}
	r.History, r.Last = readHistory(f), f.Uint()
	return f.End()
}

// WriteHandshake writes an encoded [Hello] or [Reply].
func WriteHandshake(w io.Writer, body []byte) error {
	b := append([]byte(Magic), ProtocolVersion)
	b = binary.BigEndian.AppendUint16(b, uint16(len(body)))
	_, err := w.Write(append(b, body...))
	return err
}

// VersionError is a peer's protocol version, when it differs from this node's.  Nodes of different
// versions do not talk to each other.
type VersionError byte

func (v VersionError) Error() string {
	if v < ProtocolVersion {
		return versions.OlderProtocol
	}
	return versions.NewerProtocol
}

func (VersionError) Unwrap() error { return ErrProtocol }

// ReadHandshake reads an encoded [Hello] or [Reply], and the peer's protocol version.
func ReadHandshake(r io.Reader) (version byte, body []byte, err error) {
	h := make([]byte, 7)
	if _, err := io.ReadFull(r, h); err != nil {
		return 0, nil, err
	}
	n := int(binary.BigEndian.Uint16(h[5:]))
	if string(h[:4]) != Magic || n > maxHandshakeBytes {
		return 0, nil, fmt.Errorf("%w: got % x", ErrProtocol, h)
	}
	body = make([]byte, n)
	_, err = io.ReadFull(r, body)
	return h[4], body, err
}

func readHistory(f *varint.Reader) []uint64 {
	n := f.Uint()
	if n > MaxHistory {
		f.Fail()
		return nil
	}
	var l []uint64
	for range n {
		l = append(l, f.Uint())
	}
	return l
}

func appendHistory(b []byte, l []uint64, last uint64) []byte {
	b = binary.AppendUvarint(b, uint64(len(l)))
	for _, i := range l {
		b = binary.AppendUvarint(b, i)
	}
	return binary.AppendUvarint(b, last)
}

// answer does the handshake on a connection that another node dialed.
func (s *Port) answer(dialled *trackedConn) (*Hello, net.Conn, error) {
	if err := dialled.SetDeadline(time.Now().Add(handshakeTimeout)); err != nil {
		return nil, nil, err
	}
	conn, refusal, err := s.secure(dialled)
	if err != nil {
		return nil, nil, err
	}
	version, body, err := ReadHandshake(conn)
	if err != nil {
		return nil, nil, err
	}
	p := &Hello{}
	var reply Reply
	switch {
	case refusal != nil:
		reply = Reply{Status: StatusInsecure, Text: refusal.Error()}
	case version != ProtocolVersion:
		text := fmt.Sprintf("protocol version %d, want %d", version, ProtocolVersion)
		reply = Reply{Status: StatusVersion, Text: text}
	case p.Parse(body) != nil:
		reply = Reply{Status: StatusRefused, Text: "malformed preamble"}
	default:
		s.identify(dialled, p.ID, p.History)
		reply = s.handler.Admit(p)
		// A probe is admitted even if another process runs its node, so it gives no hint.
		if reply.Status == StatusOK && p.Kind != KindProbe && s.handler.IsMember(p) {
			s.dialer.hints.noteInbound(p, dialled.RemoteAddr())
		}
	}
	if err := WriteHandshake(conn, reply.Append(nil)); err != nil {
		return nil, nil, err
	}
	if refusal != nil {
		return nil, nil, &InsecureError{refusal}
	}
	if reply.Status != StatusOK {
		return nil, nil, fmt.Errorf("node %s: %s", p.ID, reply.Text)
	}
	return p, conn, conn.SetDeadline(time.Time{})
}

// greet sends this node's hello and checks the reply.
func (s *Port) greet(conn net.Conn, kind ConnKind, target string) (*Reply, error) {
	if err := conn.SetDeadline(time.Now().Add(handshakeTimeout)); err != nil {
		return nil, err
	}
	p := s.handler.Hello(kind)
	p.Target = target
	if err := WriteHandshake(conn, p.Append(nil)); err != nil {
		return nil, err
	}
	version, body, err := ReadHandshake(conn)
	if err != nil {
		return nil, err
	}
	reply := &Reply{}
	if version != ProtocolVersion {
		return nil, VersionError(version)
	}
	if err := reply.Parse(body); err != nil {
		return nil, err
	}
	if reply.Status == StatusInsecure {
		return nil, &InsecureError{errors.New(reply.Text)}
	}
	if err := reply.err(p.Cluster); err != nil {
		return reply, err
	}
	return reply, conn.SetDeadline(time.Time{})
}
