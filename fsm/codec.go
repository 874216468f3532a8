package fsm

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
)

// A log entry:
//
//	1 byte   entryVersion
//	msgpack  array of commands; each is an array of its kind and of an array with the fields that
//	         the kind uses
//	4 bytes  CRC-32C of all bytes before, big endian
//
// The checksum is at the end in every version, so that damage can be told from a newer version.
const entryVersion = 1

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

const crcBytes = 4

// EncodeEntry packs commands into one log entry: version, commands, and a CRC-32C of both.  It packs
// only the fields that each command's kind uses.  There must be at least one command.  An error that
// wraps [ErrUnknownCommand] says that DecodeEntry would reject the entry.
//
// EncodeEntry packs a KindRemoveMatching, so that a follower can send it to the leader in this
// form.  [State.Apply] refuses it.
func EncodeEntry(commands []Command) ([]byte, error) {
	size, err := EntrySize(commands)
	if err != nil {
		return nil, err
	}
	e := newEncoder()
	e.buf.Grow(size) // avoids copying large events again as the buffer grows
	e.buf.WriteByte(entryVersion)
	e.array(len(commands))
	for i := range commands {
		codeCommand(e, &commands[i])
	}
	if e.err != nil {
		return nil, fmt.Errorf("fsm: encode log entry: %w", e.err)
	}
	entry := e.buf.Bytes()
	return binary.BigEndian.AppendUint32(entry, crc32.Checksum(entry, castagnoli)), nil
}

// EntrySize returns the size of the entry that [EncodeEntry] would return, or the error.  It copies
// nothing.
func EntrySize(commands []Command) (int, error) {
	if len(commands) == 0 {
		return 0, errors.New("fsm: encode log entry: no command")
	}
	s := &sizer{size: 1 + crcBytes}
	s.fields(len(commands))
	for i := range commands {
		s.fail(checkCommand(&commands[i]))
		codeCommand(s, &commands[i])
		if s.err != nil {
			return 0, fmt.Errorf("fsm: encode log entry: command %d: %w", i, s.err)
		}
	}
	return s.size, nil
}

// CheckEntry compares the checksum of an entry, of any version, without decoding it.  The error
// wraps [ErrCorrupt].
func CheckEntry(entry []byte) error {
	if len(entry) < 1+crcBytes {
		return fmt.Errorf("fsm: log entry: %d bytes, want at least %d: %w",
			len(entry), 1+crcBytes, ErrCorrupt)
	}
	body, trailer := entry[:len(entry)-crcBytes], entry[len(entry)-crcBytes:]
	if got, want := crc32.Checksum(body, castagnoli), binary.BigEndian.Uint32(trailer); got != want {
		return fmt.Errorf("fsm: log entry: checksum %08x, want %08x: %w", got, want, ErrCorrupt)
	}
	return nil
}

// DecodeEntry is the inverse of EncodeEntry.  The error wraps [ErrCorrupt] or [ErrUnknownCommand].
// The commands take at most a small multiple of the entry's size.  They do not alias the entry,
// except for the data of events.
func DecodeEntry(entry []byte) ([]Command, error) { return decodeEntry(nil, entry) }

// decodeEntry decodes into room, an empty slice, if its capacity suffices.
func decodeEntry(room []Command, entry []byte) ([]Command, error) {
	if err := CheckEntry(entry); err != nil {
		return nil, err
	}
	body := entry[:len(entry)-crcBytes]
	if body[0] != entryVersion {
		return nil, fmt.Errorf("fsm: log entry: version %d, want %d: %w",
			body[0], entryVersion, ErrUnknownCommand)
	}
	d := newDecoder(body[1:])
	n := d.array(1)
	// A Command is much larger than the byte that announces it, so preallocating n would let a
	// small entry take much memory.  Nearly all commands have at least leastBytes, and then the
	// slice need not grow.
	const leastBytes = 32
	commands := slices.Grow(room, min(n, len(body)/leastBytes+1))
	for range n {
		commands = append(commands, Command{})
		codeCommand(d, &commands[len(commands)-1])
		if d.err != nil {
			return nil, fmt.Errorf("fsm: log entry: command %d: %w", len(commands)-1, d.err)
		}
	}
	d.finish()
	if d.err != nil {
		return nil, fmt.Errorf("fsm: log entry: %w", d.err)
	}
	if len(commands) == 0 {
		return nil, fmt.Errorf("fsm: log entry: no command: %w", ErrCorrupt)
	}
	return commands, nil
}

// checkCommand refuses a command that DecodeEntry would refuse on any replica.
func checkCommand(c *Command) error {
	if c.Kind < KindInit || c.Kind > lastKind {
		return fmt.Errorf("kind %d: %w", c.Kind, ErrUnknownCommand)
	}
	for _, v := range c.Verdicts {
		if v.Health > Suspect {
			return fmt.Errorf("health %d: %w", v.Health, ErrUnknownCommand)
		}
	}
	return nil
}

// headerFields is the number of fields that every command has, whatever its kind.
const headerFields = 6

func codeCommand(c coder, cmd *Command) {
	c.fields(2)
	c.byte((*uint8)(&cmd.Kind))
	codeFields(c, cmd)
}

// codeFields codes the fields that the kind uses.
func codeFields(c coder, cmd *Command) {
	switch cmd.Kind {
	case KindInit:
		codeHeader(c, cmd, 1)
		c.str(&cmd.ClusterID)
	case KindRegister:
		codeHeader(c, cmd, 4)
		c.str(&cmd.Name)
		c.str(&cmd.URI)
		c.strs(&cmd.Tags)
		c.bool(&cmd.Safe)
	case KindRegisterAll:
		codeHeader(c, cmd, 1)
		codeList(c, &cmd.Registrations, 5, codeRegistration)
	case KindRemove:
		codeHeader(c, cmd, 1)
		c.strs(&cmd.Names)
	case KindRemovePrefix, KindRemoveMatching:
		codeHeader(c, cmd, 1)
		c.str(&cmd.Name)
	case KindSetTags:
		codeHeader(c, cmd, 2)
		c.str(&cmd.Name)
		c.strs(&cmd.Tags)
	case KindJoin, KindJoinPrimary:
		codeHeader(c, cmd, 5)
		c.str(&cmd.Name)
		c.str(&cmd.Member.ID)
		c.str(&cmd.Member.URI)
		c.str(&cmd.Member.Zone)
		codeInt(c, &cmd.Member.Weight)
	case KindLeave, KindDrainMember, KindResumeMember:
		codeHeader(c, cmd, 2)
		c.str(&cmd.Name)
		c.str(&cmd.Member.ID)
	case KindReport:
		codeHeader(c, cmd, 4)
		c.str(&cmd.Name)
		c.str(&cmd.Member.ID)
		c.uint(&cmd.Member.Joined)
		c.str(&cmd.Member.Problem)
	case KindHealth:
		codeHeader(c, cmd, 1)
		codeList(c, &cmd.Verdicts, 6, codeVerdict)
	case KindLeaveDead:
		codeHeader(c, cmd, 2)
		codeList(c, &cmd.Verdicts, 6, codeVerdict)
		c.bool(&cmd.Safe)
	case KindPutNode:
		codeHeader(c, cmd, 5)
		codeAddresses(c, &cmd.Node)
	case KindPutNamedNode:
		codeHeader(c, cmd, 6)
		codeAddresses(c, &cmd.Node)
		c.str(&cmd.Node.Name)
	case KindRemoveNode:
		codeHeader(c, cmd, 1)
		c.str(&cmd.Node.ID)
	case KindNoop:
		codeHeader(c, cmd, 0)
	case KindSubscribe:
		codeHeader(c, cmd, 6)
		c.str(&cmd.Subscriber.URI)
		c.str(&cmd.Subscriber.Serializer)
		c.strs(&cmd.Subscriber.Patterns)
		c.str(&cmd.Subscriber.Policy)
		codeInt(c, &cmd.Subscriber.Queue)
		c.str(&cmd.Subscriber.Owner)
	case KindUnsubscribe:
		codeHeader(c, cmd, 3)
		c.str(&cmd.Name)
		c.strs(&cmd.Names)
		c.uint(&cmd.IfModified)
	case KindAssign:
		codeHeader(c, cmd, 1)
		codeList(c, &cmd.Assignments, 4, codeAssignment)
	case KindStartNode:
		codeHeader(c, cmd, 2)
		c.str(&cmd.Node.ID)
		codeList(c, &cmd.Incarnations, 1, coder.uint)
	case KindSetFormat:
		codeHeader(c, cmd, 1)
		c.byte(&cmd.Format)
	case KindGrantLease:
		codeHeader(c, cmd, 2)
		c.str(&cmd.Lease.ID)
		c.int((*int64)(&cmd.Lease.TTL))
	case KindEndLeases, KindExpireLeases:
		codeHeader(c, cmd, 1)
		c.strs(&cmd.Names)
	case KindLock:
		codeHeader(c, cmd, 4)
		c.str(&cmd.Name)
		c.str(&cmd.Lease.ID)
		c.str(&cmd.URI)
		c.bool(&cmd.Safe)
	case KindUnlock:
		codeHeader(c, cmd, 2)
		c.str(&cmd.Name)
		c.str(&cmd.Lease.ID)
	case KindClaimLock:
		codeHeader(c, cmd, 5)
		c.str(&cmd.Name)
		c.str(&cmd.Lease.ID)
		c.str(&cmd.URI)
		c.bool(&cmd.Safe)
		c.str(&cmd.Claim)
	case KindUnclaimLock:
		codeHeader(c, cmd, 3)
		c.str(&cmd.Name)
		c.str(&cmd.Lease.ID)
		c.str(&cmd.Claim)
	case KindTransact:
		codeHeader(c, cmd, 3)
		codeList(c, &cmd.Conditions, 4, codeCondition)
		codeList(c, &cmd.Steps, 2+headerFields, codeStep)
		c.str(&cmd.Lease.ID)
	case KindTransactTopics:
		codeHeader(c, cmd, 1)
		codeList(c, &cmd.Steps, 2+headerFields, codeTopicStep)
	case KindPutTopic, KindAddTopic:
		codeHeader(c, cmd, 5)
		c.str(&cmd.Name)
		codeLimits(c, &cmd.Limits)
		c.str(&cmd.Settings)
	case KindRemoveTopics:
		codeHeader(c, cmd, 1)
		c.strs(&cmd.Names)
	case KindAppend:
		codeHeader(c, cmd, 3)
		c.str(&cmd.Name)
		codeList(c, &cmd.Events, 4, codeNewEvent)
		c.uint(&cmd.Expect)
	case KindAppendDelayed:
		codeHeader(c, cmd, 4)
		c.str(&cmd.Name)
		codeList(c, &cmd.Events, 5, codeDelayedEvent)
		c.uint(&cmd.Expect)
		c.uint(&cmd.Number)
	case KindAckJobs:
		codeJobsHeader(c, cmd, 1)
		codeList(c, &cmd.Cursor.Acked, 3, codeRange)
	case KindFailJobs:
		codeJobsHeader(c, cmd, 1)
		codeList(c, &cmd.Failures, 6, codeJobFailure)
	case KindBury:
		codeJobsHeader(c, cmd, 4)
		c.str(&cmd.Cursor.Dead)
		codeList(c, &cmd.Events, 4, codeNewEvent)
		codeOptional(c, &cmd.Letter, codeLetter)
		c.uint(&cmd.Expect)
	case KindRequeue:
		codeJobsHeader(c, cmd, 3)
		c.str(&cmd.Cursor.Dead)
		c.uint(&cmd.Number)
		codeList(c, &cmd.Requeues, 4, codeRequeue)
	case KindPurge:
		codeHeader(c, cmd, 2)
		c.str(&cmd.Name)
		c.uint(&cmd.Number)
	case KindSetClock:
		codeHeader(c, cmd, 1)
		c.uint(&cmd.Number)
	case KindExpire:
		codeHeader(c, cmd, 0)
	case KindPutCursor, KindAck, KindRemoveCursor, KindFailEvents:
		codeCursorCommand(c, cmd)
	case KindDiskFull, KindDiskFree:
		codeHeader(c, cmd, 1)
		c.str(&cmd.Node.ID)
	case KindPutDocument:
		codeHeader(c, cmd, 3)
		c.str(&cmd.Name)
		c.str(&cmd.Settings)
		c.uint(&cmd.Expect)
	default:
		c.fail(fmt.Errorf("kind %d: %w", cmd.Kind, ErrUnknownCommand))
	}
}

// codeHeader begins a command's array of fields. n is the number of fields after the header.
func codeHeader(c coder, cmd *Command, n int) {
	c.fields(headerFields + n)
	c.int(&cmd.Time)
	c.str(&cmd.Session)
	c.uint(&cmd.Sequence)
	c.uint(&cmd.Floor)
	c.str(&cmd.Actor)
	c.str(&cmd.Reason)
}

func codeCondition(c coder, x *Condition) {
	c.fields(3)
	c.str(&x.Name)
	c.bool(&x.Lock)
	c.uint(&x.Revision)
}

// codeStep codes a step of a KindTransact.  Transactions cannot be nested.
func codeStep(c coder, cmd *Command) { codeStepIf(c, cmd, Kind.isStep) }

// codeTopicStep codes a command inside of a KindTransactTopics.
func codeTopicStep(c coder, cmd *Command) { codeStepIf(c, cmd, Kind.isTopicStep) }

func codeStepIf(c coder, cmd *Command, isAllowed func(Kind) bool) {
	c.fields(2)
	c.byte((*uint8)(&cmd.Kind))
	if !isAllowed(cmd.Kind) {
		c.fail(fmt.Errorf("step of kind %d: %w", cmd.Kind, ErrUnknownCommand))
		return
	}
	codeFields(c, cmd)
}

func codeRegistration(c coder, r *Registration) {
	c.fields(4)
	c.str(&r.Name)
	c.str(&r.URI)
	c.strs(&r.Tags)
	c.bool(&r.Safe)
}

func codeVerdict(c coder, v *Verdict) {
	c.fields(5)
	c.str(&v.Group)
	c.str(&v.Member)
	c.uint(&v.Joined)
	codeHealth(c, &v.Health)
	c.str(&v.Reason)
}

func codeAddresses(c coder, n *Node) {
	c.str(&n.ID)
	c.str(&n.PyroAddress)
	c.str(&n.RaftAddress)
	c.str(&n.HTTPAddress)
	c.str(&n.Version)
}

func codeHealth(c coder, h *Health) {
	c.byte((*uint8)(h))
	if *h > Suspect {
		c.fail(fmt.Errorf("health %d: %w", *h, ErrUnknownCommand))
	}
}

func codeAssignment(c coder, a *Assignment) {
	c.fields(3)
	c.str(&a.Subscriber)
	c.uint(&a.Assigned)
	c.str(&a.Owner)
}

func codeLimits(c coder, l *Limits) {
	c.int((*int64)(&l.Age))
	c.uint(&l.Bytes)
	c.uint(&l.Events)
}

func codeNewEvent(c coder, e *NewEvent) {
	c.fields(3)
	c.str(&e.ID)
	c.str(&e.Key)
	c.bytes(&e.Data)
}

func codeRange(c coder, r *Range) {
	c.fields(2)
	c.uint(&r.First)
	c.uint(&r.Last)
}

func codeCursorCommand(c coder, cmd *Command) {
	if cmd.Cursor == nil {
		cmd.Cursor = &Cursor{}
	}
	x := cmd.Cursor
	switch cmd.Kind {
	case KindPutCursor:
		codeHeader(c, cmd, 7)
	case KindAck, KindFailEvents:
		codeHeader(c, cmd, 3)
	case KindRemoveCursor:
		codeHeader(c, cmd, 2)
	}
	c.str(&cmd.Name)
	c.str(&x.Name)
	switch cmd.Kind {
	case KindPutCursor:
		codeCursorSettings(c, x)
	case KindAck:
		codeList(c, &x.Acked, 3, codeRange)
	case KindFailEvents:
		codeList(c, &cmd.Failures, 5, codeFailure)
	}
}

func codeFailure(c coder, f *Failure) {
	c.fields(4)
	c.uint(&f.Number)
	codeInt(c, &f.Attempts)
	c.bool(&f.Retry)
	c.int((*int64)(&f.Delay))
}

func codeCursorSettings(c coder, x *Cursor) {
	c.uint(&x.Next)
	c.str(&x.Callback)
	c.str(&x.Serializer)
	codeInt(c, &x.Tries)
	c.str(&x.Dead)
}
