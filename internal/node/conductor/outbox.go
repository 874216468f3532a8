package conductor

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/varint"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/display"
)

// The events that calls publish go through a transactional outbox, which is a durable topic beside the
// object's log.  The record that commits a batch, and the entries for its events, are appended by one
// command.  A [relay] then appends the events to their topics, and acknowledges their entries in the same
// command.  So an event is always in exactly one of the two places, also in a backup.
//
// The outbox is independent of checkpoints, of the members and of the mode.  It outlives its object for as
// long as events wait.

const (
	outboxPrefix = "$outbox."
	relayCursor  = "relay" // the name of the cursor of an outbox

	// maxOutboxBytes is the size at which an outbox refuses further events.  It includes up to 9 MiB
	// of relayed entries, since a purge frees only whole segments.
	maxOutboxBytes = 40 << 20
	// maxCommandEvents bounds the bytes of the events in one command, unless it has only one.
	maxCommandEvents = 1 << 20
	// entryOverhead is an upper bound on the bytes that a command needs for an event, beyond the
	// entry itself.
	entryOverhead = 48
)

// outboxOf returns the name of an object's outbox.  created is [fsm.Topic].Created of its log, so a later
// object of the same name has another outbox.
func outboxOf(object string, created uint64) string {
	return fmt.Sprintf("%s%s %d", outboxPrefix, object, created)
}

// parseOutboxName is the inverse of outboxOf.  It reports false for any other topic.
func parseOutboxName(topic string) (object string, created uint64, ok bool) {
	rest, isOutbox := strings.CutPrefix(topic, outboxPrefix)
	object, number, _ := strings.Cut(rest, " ")
	created, err := strconv.ParseUint(number, 10, 64)
	return object, created, isOutbox && err == nil
}

// outboxRoom returns how many more bytes an outbox takes.
func outboxRoom(view *fsm.View, outbox string) int {
	t, _ := view.Topic(outbox)
	return max(maxOutboxBytes-int(t.Bytes), 0)
}

// The first byte of an entry of an outbox is its kind.
const (
	// entryEvent has the fields of a [publication].  It is only staged, until an entryCommit counts it.
	entryEvent = 1
	// entryCommit has a count n, and commits the n entries directly before it.  Any earlier staged
	// entries belong to a batch that was rolled back.
	entryCommit = 2
	// entryDelayedEvent is an entryEvent that begins with its delay in nanoseconds.
	entryDelayedEvent = 3
)

// publication is an event that a call has published.
type publication struct {
	topic string // case-folded name
	who   string // the server's identity, for [identities.As]
	event fsm.NewEvent
}

func (e *publication) entry() fsm.NewEvent {
	b := []byte{entryEvent}
	if e.event.Delay > 0 {
		b = varint.AppendUint([]byte{entryDelayedEvent}, uint64(e.event.Delay))
	}
	for _, text := range []string{e.topic, e.who, e.event.ID, e.event.Key} {
		b = varint.AppendBytes(b, text)
	}
	return fsm.NewEvent{Data: append(b, e.event.Data...)}
}

// readPublication reads the rest of an entryEvent or entryDelayedEvent.
func readPublication(kind byte, d *varint.Reader) publication {
	var delay time.Duration
	if kind == entryDelayedEvent {
		delay = time.Duration(d.Uint())
	}
	e := publication{topic: string(d.Bytes()), who: string(d.Bytes())}
	e.event = fsm.NewEvent{ID: string(d.Bytes()), Key: string(d.Bytes()), Data: d.Rest(), Delay: delay}
	return e
}

func commitEntry(count int) fsm.NewEvent {
	return fsm.NewEvent{Data: varint.AppendUint([]byte{entryCommit}, uint64(count))}
}

// identities is what a [Guard] needs so that calls can publish.  Package acl implements it.
type identities interface {
	// Who returns the identity of the caller of ctx.  As returns a context with that identity, on any node.
	Who(ctx context.Context) string
	As(ctx context.Context, who string) context.Context
}

// obstacle is why events cannot be appended to their topic, with its remedy.
type obstacle struct{ reason, remedy string }

// obstacleTo returns why an identity cannot publish to a topic now, or nil.
func (s *Service) obstacleTo(ctx context.Context, view *fsm.View, topic, who string) *obstacle {
	if _, exists := view.Topic(topic); !exists {
		return &obstacle{
			reason: fmt.Sprintf("the durable topic %s does not exist", topic),
			remedy: fmt.Sprintf(`Create it again with "pyro-cluster events create %s"`, display.ShellWord(topic)),
		}
	}
	if guard, ok := s.opts.Guard.(identities); ok {
		ctx = guard.As(ctx, who)
	}
	allowed, err := s.opts.Guard.Allowed(ctx, publishAction)
	if err != nil {
		return obstacleOf(err)
	}
	if !allowed(topic) {
		server := "a server without a name"
		if at := strings.LastIndexByte(who, '@'); at > 0 {
			server = "the server " + who[:at]
		}
		return &obstacle{
			reason: fmt.Sprintf("%s may not publish:%s", server, topic),
			remedy: `Allow that again with "pyro-cluster acl set"`,
		}
	}
	return nil
}

func obstacleOf(err error) *obstacle {
	return &obstacle{reason: plainText(err), remedy: "Check the disks of the nodes, and the log of the leader"}
}
