package relay

import (
	"encoding/binary"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/internal/bufpool"
	"github.com/pyro-cluster/pyro-cluster/core/internal/dial"
	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// Pipe joins two multiplexed connections and copies messages in both directions, including PINGs
// and notices, many per system call.  Sequence numbers stay as they are, so it need not track
// calls.
//
// When one connection ends, it closes the other, and the client sees what it would see of a crashed
// server.
type Pipe struct {
	Client, Server *wire.Conn
	Object         string // the id by which the client knows the object
	Known          string // the id by which the server knows the object

	stall   stallWatch
	pending atomic.Int64 // calls without an answer
	writing sync.Mutex   // held while a message is written to the client
}

// Pending returns how many calls have no answer.
func (p *Pipe) Pending() int64 { return p.pending.Load() }

// Run copies messages until a connection ends. wait blocks until the client has sent something; its
// timeout ends the pipe unless calls are in flight.  The error says why the client's last requests
// could not be passed on.
func (p *Pipe) Run(wait func() error) error {
	stopWatching := p.stall.start(dial.BeneathTLS(p.Server.Socket))
	defer stopWatching()
	var replies sync.WaitGroup
	replies.Go(func() {
		p.passReplies()
		p.Client.Socket.Close()
	})
	err := p.passRequests(wait)
	p.Server.Socket.Close()
	replies.Wait()
	return err
}

func (p *Pipe) passRequests(wait func() error) error {
	var out []byte
	for {
		if p.Client.In.Buffered() == 0 {
			if err := wait(); err != nil {
				if late, ok := errors.AsType[net.Error](err); ok && late.Timeout() && p.Pending() > 0 {
					continue
				}
				return nil
			}
		}
		m, err := p.Client.ReadStarted()
		if err == nil {
			n := requests(&m)
			p.pending.Add(n)
			p.Client.In.Calls += int(n)
			out, err = p.appendRequest(out, m)
		}
		if err != nil {
			return nil
		}
		if p.Client.HasRequest() && len(out) < wire.FlushBytes {
			continue
		}
		p.stall.isWriting.Store(true)
		_, err = p.Server.Write(out)
		p.stall.isWriting.Store(false)
		p.stall.progress.Add(1)
		if err != nil {
			return err
		}
		out = bufpool.KeepLarge(out)
		p.Client.Trim()
	}
}

func (p *Pipe) passReplies() {
	var out []byte
	for {
		m, err := p.Server.ReadMessage()
		if err == nil {
			p.pending.Add(-replies(&m))
			out, err = appendMessage(out, m)
		}
		if err != nil {
			return
		}
		if p.Server.HasRequest() && len(out) < wire.FlushBytes {
			continue
		}
		p.stall.progress.Add(1)
		if p.Tell(out) != nil {
			return
		}
		out = bufpool.KeepLarge(out)
		p.Server.Trim()
	}
}

// Tell sends whole messages to the client.
func (p *Pipe) Tell(messages []byte) error {
	p.writing.Lock()
	defer p.writing.Unlock()
	_, err := p.Client.Write(messages)
	return err
}

// appendRequest appends a client's message, with the object id that the server knows.  A packed
// message names no object, and is copied unchanged.
func (p *Pipe) appendRequest(dst []byte, m wire.Message) ([]byte, error) {
	if p.Object != p.Known && m.Type == wire.MsgInvoke && m.Flags&wire.FlagPacked == 0 {
		if s, ok := python.SerializerByID(m.Serializer); ok {
			if r, err := Read(m, s, time.Time{}); err == nil && r.Object() == p.Object {
				return r.Append(dst, p.Known)
			}
		}
	}
	return appendMessage(dst, m)
}

func appendMessage(dst []byte, m wire.Message) ([]byte, error) {
	start := len(dst)
	var room [wire.HeaderBytes]byte
	dst = append(append(append(dst, room[:]...), m.Annotations...), m.Payload...)
	m.AnnotationsLen = uint32(len(m.Annotations))
	return dst, wire.FinishMessage(dst[start:], &m.Header)
}

// requests returns the number of replies that a client's message expects.
func requests(m *wire.Message) (n int64) {
	if m.Type != wire.MsgInvoke || m.Flags&wire.FlagPacked == 0 {
		return int64(1 - m.Flags&wire.FlagOneway/wire.FlagOneway)
	}
	for b := m.Payload; len(b) >= wire.PackedCallBytes; {
		head := binary.BigEndian.Uint64(b)
		if head>>48 != wire.PackedOneway {
			n++
		}
		b = b[min(wire.PackedCallBytes+int(head>>16&0xffff)+int(head&0xffff), len(b)):]
	}
	return n
}

// replies returns how many answers are in a message of a server.
func replies(m *wire.Message) (n int64) {
	switch {
	case m.Seq == noCall:
		return 0
	case m.Type != wire.MsgResult || m.Flags&wire.FlagPacked == 0:
		return 1
	}
	for b := m.Payload; len(b) >= wire.PackedValueBytes; n++ {
		b = b[min(wire.PackedValueBytes+int(binary.BigEndian.Uint16(b[2:])), len(b)):]
	}
	return n
}

// noCall is the number of a server's notices.
const noCall = 0xffff
